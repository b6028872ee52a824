// A web service for services.rs. With the argument "panic", it sends itself requests, and on version 2.0.0 their
// handler panics. Otherwise it gets none. Each time, a goroutine reads every new version.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"cairn.example/cairn"
)

func main() {
	ctx := context.Background()
	rules, err := cairn.OpenWhenReady(ctx, cairn.Options{})
	if err != nil {
		log.Fatal(err)
	}
	server := httptest.NewUnstartedServer(rules.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if rules.Version().Version == "2.0.0" {
			panic("a bug")
		}
	})))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	go func() {
		for changed := rules.Changed(); ; changed = rules.Changed() {
			<-changed
			log.Print("now on ", rules.Version().Version)
		}
	}()
	value, variant, err := rules.ParamFor(ctx, "monsters_per_player", 7, time.Time{})
	fmt.Println("ready", value, variant, err)
	for range time.Tick(25 * time.Millisecond) {
		if os.Args[1] != "panic" {
			continue
		}
		if response, err := http.Post(server.URL, "", nil); err == nil {
			response.Body.Close()
		}
	}
}
