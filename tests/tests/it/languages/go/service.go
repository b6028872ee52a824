// A web service for services.rs. It sends itself requests, unless its argument is "quiet". With "panic" or "slow", their
// handler is so on version 2.0.0. A goroutine reads every new version.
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
		switch os.Args[1] + " on " + rules.Version().Version {
		case "panic on 2.0.0":
			panic("a bug")
		case "slow on 2.0.0":
			time.Sleep(2 * time.Second)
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
	if os.Args[1] == "quiet" {
		fmt.Println("ready", value, variant, err)
		time.Sleep(time.Hour)
	}
	post := func() {
		if response, err := http.Post(server.URL, "", nil); err == nil {
			response.Body.Close()
		}
	}
	// The gate needs a record of the baseline.
	for count := 0; count < 200; count++ {
		post()
	}
	fmt.Println("ready", value, variant, err)
	for range time.Tick(25 * time.Millisecond) {
		go post()
	}
}
