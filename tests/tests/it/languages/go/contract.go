// The requests of contract.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"

	"cairn.example/cairn"
)

// work evaluates, and requires the caller's own answer.
func work(rules *cairn.Rules, caller int64, answer *cairn.Answer) error {
	fields := map[string]any{"level": 10, "zone": "crypt", "first": false, "took": "0s", "share": 0, "born": cairn.Raw(caller)}
	err := rules.EvalInto(context.Background(), answer, cairn.Question{On: "boss_kill", Fields: fields, Seed: 1})
	// Goroutines change threads here.
	runtime.Gosched()
	if err == nil && answer.Outcomes[0].Raw()["born"] != caller {
		panic(fmt.Sprint(caller, " got ", answer.Outcomes[0]))
	}
	return err
}

// concurrently runs callers until each has returned.
func concurrently(run func(caller int64)) {
	var callers sync.WaitGroup
	for caller := int64(1); caller <= 32; caller++ {
		callers.Add(1)
		go func(caller int64) {
			defer callers.Done()
			run(caller)
		}(caller)
	}
	callers.Wait()
}

// share evaluates on the rules and on short pins, until the version has changed.
func share(rules *cairn.Rules, changed <-chan struct{}) string {
	concurrently(func(caller int64) {
		var answer cairn.Answer
		for count, hasChanged := 0, false; count < 20 || !hasChanged; count++ {
			pin := must(rules.Pinned())
			must(0, work(rules, caller, &answer))
			must(0, work(pin, caller, &answer))
			must(0, pin.Close())
			select {
			case <-changed:
				hasChanged = true
			default:
			}
		}
	})
	return "shared"
}

// stop closes the rules while they evaluate, and exits.
func stop(rules *cairn.Rules) {
	concurrently(func(caller int64) {
		var answer cairn.Answer
		for count := 0; ; count++ {
			if caller == 1 && count == 50 {
				rules.Finish()
			}
			err := work(rules, caller, &answer)
			if errors.Is(err, cairn.ErrClosed) {
				return
			}
			must(0, err)
		}
	})
	fmt.Println("closed")
	os.Exit(0)
}
