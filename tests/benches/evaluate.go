// The game of go.rs. Its argument is the agent's process id.
package main

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"bench/mygame"
	"cairn.example/cairn"
	"cairn.example/cairn/native"
)

const rounds = 7

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// cpuNanos returns the CPU time of this process and of the agent.
func cpuNanos() (total float64) {
	for _, process := range []string{"self", os.Args[1]} {
		for _, thread := range must(filepath.Glob("/proc/" + process + "/task/*/schedstat")) {
			// A thread may have ended.
			if text, err := os.ReadFile(thread); err == nil {
				var nanos float64
				must(fmt.Sscan(string(text), &nanos))
				total += nanos
			}
		}
	}
	return total
}

// measure returns the nanoseconds of CPU and the allocations of one call.
func measure(count int, evaluate func()) (float64, float64) {
	before := cpuNanos()
	for done := 0; done < count; done++ {
		evaluate()
	}
	return (cpuNanos() - before) / float64(count), testing.AllocsPerRun(count/100+1, evaluate)
}

// best is measure for the fastest of three rounds.
func best(count int, call func()) (nanos, allocations float64) {
	nanos = math.Inf(1)
	for round := 0; round < 3; round++ {
		var own float64
		own, allocations = measure(count, call)
		nanos = math.Min(nanos, own)
	}
	return nanos, allocations
}

func main() {
	ctx := context.Background()
	remote, local := must(cairn.Open(ctx, cairn.Options{})), must(native.Open(native.Options{Channel: "my_game/dev"}))
	if os.Args[2] == "0" {
		evaluations(ctx, remote, local)
	} else {
		service(ctx, local)
	}
	remote.Finish()
	local.Finish()
}

func evaluations(ctx context.Context, remote, local *cairn.Rules) {
	wave, seed := mygame.NewWaveStartContext(), uint64(0)
	fill := func() {
		seed++
		wave.Seed(seed)
		must(0, wave.NowMs(time.Now().UnixMilli()))
		must(0, wave.SetPlayers(4))
	}
	read := func(answer *cairn.Answer) {
		if spawn, ok := mygame.DecodeSpawnOutcome(answer.Outcomes[0].Raw()); !ok || spawn.Monsters < 12 {
			panic(spawn.Monsters)
		}
	}
	var answer cairn.Answer
	ours, theirs, allocations := math.Inf(1), math.Inf(1), [2]float64{}
	for round := 0; round < rounds; round++ {
		var nanos float64
		nanos, allocations[0] = measure(500_000, func() { fill(); must(0, local.EvalInto(ctx, &answer, wave)); read(&answer) })
		ours = math.Min(ours, nanos)
		nanos, allocations[1] = measure(10_000, func() { fill(); read(&must(remote.Eval(ctx, wave))[0]) })
		theirs = math.Min(theirs, nanos)
	}
	fmt.Printf("figure: one caller in Go: CPU of game and agent | %.2f µs, %.0f allocations | on the socket = %.1f µs, %.0f allocations (%.0f×) | 5 %% of the socket\n",
		ours/1e3, allocations[0], theirs/1e3, allocations[1], theirs/ours)
}

func service(ctx context.Context, local *cairn.Rules) {
	one, oneAllocations := best(100_000, func() {
		if value, _, err := local.ParamFor(ctx, "flag_150", 7, time.Time{}); err != nil || !value.Bool() {
			panic(err)
		}
	})
	all, _ := best(50, func() { must(local.For(ctx, "7", time.Time{})) })
	fmt.Printf("figure: one of 300 flags for one player in Go, in process | %.2f µs, %.0f allocations | `For` = %.0f µs (%.0f×) | 5 µs\n",
		one/1e3, oneAllocations, all/1e3, all/one)
	request, response := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
	handler := local.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	scope, scopeAllocations := best(500_000, func() { handler.ServeHTTP(response, request) })
	fmt.Printf("figure: the request scope in Go | %.2f µs, %.0f allocations | 1 µs\n", scope/1e3, scopeAllocations)
}
