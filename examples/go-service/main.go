// A game backend that evaluates rules in its own process, and spawns a dragon for each event.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"cairn.example/cairn"
	"cairn.example/cairn/native"
)

func main() {
	channel := flag.String("channel", "my_game/dev", "the channel, as RULESET/NAME")
	listen := flag.String("listen", "127.0.0.1:8080", "the address of the HTTP API")
	name := flag.String("name", "dragons", "the consumer's name, unique at its agent")
	flag.Parse()
	if err := run(*channel, *listen, *name); err != nil {
		log.Fatal(err)
	}
}

func run(channel, listen, name string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	opening, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	rules, err := native.OpenWhenReady(opening, native.Options{Channel: channel})
	if err != nil {
		return err
	}
	defer rules.Close()

	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	routes := http.NewServeMux()
	routes.HandleFunc("/wave", func(response http.ResponseWriter, request *http.Request) { wave(rules, response, request) })
	routes.HandleFunc("/settings", func(response http.ResponseWriter, request *http.Request) { settings(rules, response, request) })
	routes.Handle("/chest", &chests{rules: rules, misses: map[uint64]cairn.Misses{}})
	// Canaries are judged by their requests.
	server := &http.Server{Handler: rules.Middleware(routes), ReadHeaderTimeout: 10 * time.Second}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()
	fmt.Printf("listening on http://%s\n", listener.Addr())

	consumer, err := cairn.NewConsumer(cairn.ConsumerOptions{Name: name, Topics: []string{"dragon.spawn"}})
	if err != nil {
		return err
	}
	if err = spawnDragons(ctx, consumer); ctx.Err() == nil {
		return err
	}
	closing, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err = server.Shutdown(closing); err != nil {
		return err
	}
	rules.Finish()
	return consumer.Close(closing)
}

// wave answers GET /wave?players=N with the number of monsters.
func wave(rules *cairn.Rules, response http.ResponseWriter, request *http.Request) {
	players, err := strconv.Atoi(request.URL.Query().Get("players"))
	if err != nil {
		http.Error(response, "players must be a number", http.StatusBadRequest)
		return
	}
	var answer cairn.Answer
	question := cairn.Question{On: "wave_start", Fields: map[string]any{"players": players}}
	if err = rules.EvalInto(request.Context(), &answer, question); err != nil {
		http.Error(response, err.Error(), http.StatusUnprocessableEntity)
		return
	}
	monsters := int64(0)
	for _, outcome := range answer.Outcomes {
		monsters += outcome.Raw()["monsters"]
	}
	reply(response, map[string]any{"monsters": monsters, "version": answer.Version.Version})
}

// settings answers GET /settings?player=NAME with a parameter, which an audience or an experiment may override.
func settings(rules *cairn.Rules, response http.ResponseWriter, request *http.Request) {
	player, err := cairn.PlayerID(request.URL.Query().Get("player"))
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	value, variant, err := rules.ParamFor(request.Context(), "monsters_per_player", player, time.Time{})
	if err != nil {
		http.Error(response, err.Error(), http.StatusInternalServerError)
		return
	}
	reply(response, map[string]any{value.Name: value.Raw, "variant": variant})
}

// chests keeps each player's pity counters. A real service stores them with the player's items.
type chests struct {
	rules  *cairn.Rules
	mutex  sync.Mutex
	misses map[uint64]cairn.Misses
}

// ServeHTTP answers GET /chest?player=NAME&level=N with the drops.
func (chests *chests) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	player, err := cairn.PlayerID(request.URL.Query().Get("player"))
	level, levelErr := strconv.Atoi(request.URL.Query().Get("level"))
	if err != nil || levelErr != nil {
		http.Error(response, "give a player and a level", http.StatusBadRequest)
		return
	}
	chests.mutex.Lock()
	defer chests.mutex.Unlock()
	var answer cairn.Answer
	question := cairn.Question{On: "chest_open", Fields: map[string]any{"level": level}, Player: player, Misses: chests.misses[player]}
	if err = chests.rules.EvalInto(request.Context(), &answer, question); err != nil {
		http.Error(response, err.Error(), http.StatusUnprocessableEntity)
		return
	}
	chests.misses[player] = answer.Misses
	drops := []cairn.Drop{}
	for _, outcome := range answer.Outcomes {
		drops = append(drops, outcome.Drops...)
	}
	reply(response, map[string]any{"drops": drops})
}

func reply(response http.ResponseWriter, body map[string]any) {
	response.Header().Set("Content-Type", "application/json")
	// An error means that the client has left.
	_ = json.NewEncoder(response).Encode(body)
}

// spawnDragons gets each event once, also across restarts of the agent.
func spawnDragons(ctx context.Context, consumer *cairn.Consumer) error {
	for {
		message, err := consumer.Next(ctx)
		if err != nil {
			return err
		}
		switch message.Kind {
		case cairn.MessageSubscribed:
			log.Print("waiting for dragons")
		case cairn.MessageGap:
			log.Print("some dragons were skipped")
		case cairn.MessageEvent:
			fmt.Println("dragon", string(message.Payload))
		}
		if err = consumer.Ack(message); err != nil {
			return err
		}
	}
}
