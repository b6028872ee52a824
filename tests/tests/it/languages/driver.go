// Answers the shared cases with the module and the types that `cairn codegen` wrote.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"cairn.example/cairn"
	"cairn.test/driver/cases"
)

func plain(value cairn.Value) string {
	switch value.Kind {
	case cairn.Bool:
		return strconv.FormatBool(value.Bool())
	case cairn.Enum, cairn.Symbol:
		return value.Text
	default:
		return strconv.FormatInt(value.Raw, 10)
	}
}

// serveRequests sends four requests through the middleware, on a real server.
func serveRequests(rules *cairn.Rules) string {
	rules.ServeRequests(cairn.ServiceOptions{Timeout: time.Minute})
	server := httptest.NewUnstartedServer(rules.Middleware(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		_ = response.(http.Flusher)
		switch request.URL.Path {
		case "/hijack":
			conn, _, _ := response.(http.Hijacker).Hijack()
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
			conn.Close()
			return
		case "/panic":
			panic("a bug")
		case "/expected":
			cairn.RequestOf(request.Context()).SetOK(true)
		}
		response.WriteHeader(http.StatusServiceUnavailable)
	})))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	defer server.Close()
	statuses := ""
	for _, path := range []string{"/hijack", "/panic", "/busy", "/expected"} {
		if response, err := http.Post(server.URL+path, "", nil); err == nil {
			statuses += strconv.Itoa(response.StatusCode)
			response.Body.Close()
		}
	}
	return strings.Replace(statuses, "200503503", "served", 1)
}

func fallen(drops []cairn.Drop) string {
	all := make([]string, len(drops))
	for at, drop := range drops {
		all[at] = fmt.Sprintf("%s*%d", drop.Item, drop.Count)
	}
	return strings.Join(all, ",")
}

func missed(misses cairn.Misses) string {
	all := ""
	for table, entries := range misses {
		for entry, count := range entries {
			if count > 0 {
				all += fmt.Sprintf(" %s.%s=%d", table, entry, count)
			}
		}
	}
	if all == "" {
		return ""
	}
	return " ; pity" + all
}

func decided(answer cairn.Answer) string {
	if answer.Err != nil {
		return "refused"
	}
	all := "fired=" + strings.Join(answer.Fired, ",")
	if len(answer.Off) > 0 {
		all += " off=" + strings.Join(answer.Off, ",")
	}
	for _, outcome := range answer.Outcomes {
		audience := "caller"
		if outcome.Broadcast {
			audience = "cluster"
		}
		all += fmt.Sprintf(" ; %s %s %s", outcome.Rule, outcome.Label, audience)
		if len(outcome.Drops) > 0 {
			all += " loot=" + fallen(outcome.Drops)
		}
		for _, value := range outcome.Values {
			all += " " + value.Name + "=" + plain(value)
		}
		// The generated type of the label takes the outcome as it is.
		if outcome.Label == cases.CreditOutcomeLabel {
			credit, ok := cases.DecodeCreditOutcome(outcome.Raw())
			if !ok || credit.Coins != outcome.Raw()["coins"] {
				return "the generated type has other values"
			}
		}
	}
	return all + missed(answer.Misses)
}

type words map[string]string

func (words words) number(name string) int64 {
	number, _ := strconv.ParseInt(words[name], 10, 64)
	return number
}

func (words words) unsigned(name string) uint64 {
	number, _ := strconv.ParseUint(words[name], 10, 64)
	return number
}

// boss is a generated context; nil when a value does not fit its setter.
func boss(words words) cairn.Context {
	kill := cases.NewBossKillContext()
	kill.Seed(words.unsigned("seed"))
	kill.Player(words.unsigned("player"))
	err := kill.NowMs(words.number("now"))
	set := func(name string, set func(int64) error) {
		if _, ok := words[name]; ok && err == nil {
			err = set(words.number(name))
		}
	}
	set("level", kill.SetLevel)
	set("zone", func(raw int64) error { return kill.SetZone(cases.Zone(raw)) })
	set("first", func(raw int64) error { return kill.SetFirst(raw == 1) })
	set("took", kill.SetTook)
	set("share", kill.SetShare)
	set("born", kill.SetBorn)
	if err != nil || kill.Bytes() == nil {
		return nil
	}
	return kill
}

func question(on string, words words, misses cairn.Misses) cairn.Question {
	asked := cairn.Question{
		On:     on,
		Fields: map[string]any{},
		Seed:   words.unsigned("seed"),
		Player: words.unsigned("player"),
		Now:    time.UnixMilli(words.number("now")),
		Rates:  map[string]uint64{},
		Active: map[string]bool{},
		Misses: misses,
	}
	for name, raw := range words {
		kind, rest, ok := strings.Cut(name, ".")
		switch {
		case ok && kind == "rate":
			asked.Rates[rest] = words.unsigned(name)
		case ok && kind == "active":
			asked.Active[rest] = raw == "1"
		case name != "now" && name != "seed" && name != "player" && name != "count" && name != "on":
			asked.Fields[name] = cairn.Raw(words.number(name))
		}
	}
	return asked
}

func forPlayer(version *cairn.Version, kind, what string) string {
	shown := "refused"
	if kind == "player" {
		return fmt.Sprint(version.Player())
	} else if kind == "value_for" {
		shown = content(version, "value", what, nil)
	} else if value, ok := version.Param(what); ok {
		shown = plain(value)
	}
	if shown == "refused" {
		return shown
	}
	return shown + " variant=" + version.Variant(what)
}

func answer(rules *cairn.Rules, kind, what string, words words, misses cairn.Misses) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if kind == "serve" {
		return serveRequests(rules)
	}
	if kind == "idle" {
		rules.Idle()
		return "idle"
	}
	if kind == "outlive" {
		_ = rules.Close()
		if _, err := rules.Eval(ctx); err != cairn.ErrClosed || rules.Connected() {
			panic("the rules are still open")
		}
		time.Sleep(4 * time.Second)
		os.Exit(0)
	}
	if kind == "fail" {
		if what == "exiting" {
			os.Exit(1)
		}
		panic(what)
	}
	if kind == "signal" {
		if err := rules.Signal(ctx, false, what); err != nil {
			return err.Error()
		}
		return "signalled"
	}
	if kind == "param" {
		version := rules.Version()
		coins, _ := cases.Params{Read: version.Reader(cases.TypedParams[:])}.Coins()
		value, known := version.Param("coins")
		if !known || coins != value.Raw {
			return "the generated type has other parameters"
		}
		if value, known = version.Param(what); !known {
			return "none"
		}
		return plain(value)
	}
	if kind == "player" || strings.HasSuffix(kind, "_for") {
		player := must(url.PathUnescape(words["player"] + words["text"]))
		version, err := rules.For(ctx, player, time.UnixMilli(words.number("now")))
		if err != nil {
			return "refused"
		}
		return forPlayer(version, kind, what)
	}
	if kind == "roll" {
		roll := cairn.Roll{Table: what, Count: uint32(words.number("count")), Seed: words.unsigned("seed"), Misses: misses}
		if on, ok := words["on"]; ok {
			roll.Context = question(on, words, misses)
		}
		rolled, err := rules.Roll(ctx, roll)
		if err != nil {
			return "refused"
		}
		return "loot=" + fallen(rolled.Drops) + missed(rolled.Misses)
	}
	if kind != "eval" {
		return content(rules.Version(), kind, what, words)
	}
	var asked cairn.Context = question(what, words, misses)
	plainBoss := what == "boss_kill"
	for name := range words {
		plainBoss = plainBoss && !strings.Contains(name, ".")
	}
	if plainBoss {
		generated := boss(words)
		if generated == nil {
			return "refused"
		}
		asked = cairn.WithMisses(generated, misses)
	}
	answers, err := rules.Eval(ctx, asked)
	if err != nil {
		return "refused"
	}
	return decided(answers[0])
}

func main() {
	os.Exit(serve())
}

// serve answers requests, and returns the exit code.
func serve() int {
	places, changes := map[string]*cairn.Rules{}, map[string]<-chan struct{}{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		parts := strings.Fields(lines.Text())
		given, misses, place := words{}, cairn.Misses{}, "/"
		for _, word := range parts[2:] {
			name, value, _ := strings.Cut(word, "=")
			if pity := strings.Split(name, "."); pity[0] == "pity" {
				count, _ := strconv.ParseUint(value, 10, 32)
				if misses[pity[1]] == nil {
					misses[pity[1]] = map[string]uint32{}
				}
				misses[pity[1]][pity[2]] = uint32(count)
			} else if name == "at" {
				place = value
			} else {
				given[name] = value
			}
		}
		if places[place] == nil {
			var zone, shard *string
			if zoneName, shardName, isNamed := strings.Cut(place, "/"); isNamed {
				zone, shard = &zoneName, &shardName
			}
			rules := must(open(os.Args[1], os.Args[2], zone, shard))
			defer rules.Close()
			places[place], changes[place] = rules, rules.Changed()
		}
		if lines.Text() == "fail returning" {
			return 1
		}
		switch rules := places[place]; parts[0] {
		case "pin":
			places[parts[1]] = must(rules.Pinned())
			fmt.Println("pinned")
		case "tick":
			fmt.Println("unchanged")
		case "share":
			fmt.Println(share(rules, changes[place]))
		case "stop":
			stop(rules)
		default:
			fmt.Println(answer(rules, parts[0], parts[1], given, misses))
		}
	}
	for _, rules := range places {
		rules.Finish()
	}
	return 0
}
