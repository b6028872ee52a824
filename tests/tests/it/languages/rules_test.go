// Tests of Go's rules that the shared cases cannot express. They use the agent at CAIRN_ADDR.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn.example/cairn"
)

const upgrade = "101 Switching Protocols"

// mock listens as an agent whose connections the test answers.
func mock(t *testing.T) (net.Listener, cairn.Options) {
	listener := must(net.Listen("unix", t.Name()))
	t.Cleanup(func() { _ = listener.Close() })
	return listener, cairn.Options{Address: "unix:" + t.Name()}
}

// respond answers the next connection, and returns its query.
func respond(listener net.Listener, status string) (net.Conn, string) {
	conn := must(listener.Accept())
	request := must(http.ReadRequest(bufio.NewReader(conn)))
	must(fmt.Fprintf(conn, "HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n", status))
	return conn, request.URL.RawQuery
}

func announce(conn net.Conn, version string) {
	check(binary.Write(conn, binary.LittleEndian, []uint32{uint32(len(version)), 16}))
	must(io.WriteString(conn, version))
}

func start[T any](call func() T) <-chan T {
	result := make(chan T, 1)
	go func() { result <- call() }()
	return result
}

func openMock(listener net.Listener, options cairn.Options) (*cairn.Rules, net.Conn) {
	opened := start(func() *cairn.Rules { return must(cairn.Open(background, options)) })
	conn, _ := respond(listener, upgrade)
	announce(conn, `{"digest": "1"}`)
	return <-opened, conn
}

func TestOpeningWaitsForALiveVersionAndOmitsTheHostScope(t *testing.T) {
	listener, options := mock(t)
	options.Zone, options.Shard = cairn.Somewhere("@host"), cairn.Somewhere("@host")
	opened := start(func() *cairn.Rules { return must(cairn.OpenWhenReady(background, options)) })
	check(must(listener.Accept()).Close())
	respond(listener, "503 Service Unavailable")
	conn, query := respond(listener, upgrade)
	announce(conn, "{}")
	(<-opened).Finish()
	equal(t, query, "")
}

func TestWaitingEndsWithItsContextOrALastingError(t *testing.T) {
	ctx, cancel := context.WithTimeout(background, 100*time.Millisecond)
	defer cancel()
	_, err := cairn.OpenWhenReady(ctx, cairn.Options{Address: "unix:absent"})
	equal(t, errors.Is(err, context.DeadlineExceeded), true)
	_, err = cairn.OpenWhenReady(background, cairn.Options{Channel: "no/such"})
	equal(t, as[*cairn.Problem](t, err).Code, "unknown-channel")
	listener, options := mock(t)
	go respond(listener, "401 Unauthorized")
	_, err = cairn.OpenWhenReady(background, options)
	equal(t, as[*cairn.Problem](t, err).Status, 401)
}

func TestAnUnreadableVersionIsReportedAndRetried(t *testing.T) {
	listener, options := mock(t)
	rules, conn := openMock(listener, options)
	defer rules.Finish()
	changed := rules.Changed()
	announce(conn, `{"digest": "2", "values": {"params": {"a": {"form": "one", "choices": [{}]}}}}`)
	equal(t, strings.Contains(string(must(io.ReadAll(conn))), "cannot load this version"), true)
	conn, _ = respond(listener, upgrade)
	equal(t, rules.Version().Digest, "1")
	announce(conn, `{"digest": "3"}`)
	<-changed
	equal(t, rules.Version().Digest, "3")
}

type oversized struct{}

func (oversized) Bytes() []byte { return make([]byte, 16<<20) }

func TestABlockedWriteHoldsNeitherAnotherCallerNorClose(t *testing.T) {
	rules, conn := openMock(mock(t))
	defer conn.Close()
	blocked := start(func() error {
		_, err := rules.Eval(background, oversized{})
		return err
	})
	must(conn.Read(make([]byte, 1)))
	ctx, cancel := context.WithTimeout(background, time.Millisecond)
	defer cancel()
	_, err := rules.For(ctx, "1", time.Time{})
	equal(t, errors.Is(err, context.DeadlineExceeded), true)
	check(rules.Close())
	equal(t, errors.Is(<-blocked, cairn.ErrClosed), true)
}

func TestGoroutinesGetTheirOwnAnswersUntilASignalClosesTheRules(t *testing.T) {
	rules := must(cairn.Open(background, cairn.Options{}))
	var busy, ended sync.WaitGroup
	for player := uint64(1); player <= 16; player++ {
		busy.Add(1)
		ended.Add(1)
		go func(player uint64) {
			defer ended.Done()
			defer rules.Close()
			for count := 0; ; count++ {
				version, err := rules.For(background, fmt.Sprint(player), time.Time{})
				if errors.Is(err, cairn.ErrClosed) {
					return
				}
				if got := must(version, err).Player(); got != player {
					t.Errorf("player %d got the answer of %d", player, got)
				}
				if count == 20 {
					busy.Done()
				}
			}
		}(player)
	}
	busy.Wait()
	ctx, stop := signal.NotifyContext(background, syscall.SIGTERM)
	defer stop()
	check(syscall.Kill(os.Getpid(), syscall.SIGTERM))
	<-ctx.Done()
	rules.Finish()
	ended.Wait()
}

func TestABadQuestionLeavesTheOtherAnswers(t *testing.T) {
	rules := must(cairn.Open(background, cairn.Options{}))
	defer rules.Finish()
	good, bad := cairn.Question{On: "login", Seed: 1}, cairn.Question{On: "nobody"}
	for _, contexts := range [][]cairn.Context{{good, bad, good}, {bad, good, nil}, {bad}} {
		answers, err := rules.Eval(background, contexts...)
		equal(t, strings.Contains(err.Error(), "no trigger `nobody`"), true)
		equal(t, len(answers), len(contexts))
		for at, answer := range answers {
			question, _ := contexts[at].(cairn.Question)
			equal(t, answer.Err == nil && len(answer.Fired) > 0, question.On == good.On)
		}
	}
}

func TestTheSeedZeroWarnsOnce(t *testing.T) {
	if os.Getenv("EVALUATE") == "" {
		child := exec.Command(os.Args[0], "-test.run="+t.Name())
		child.Env = append(os.Environ(), "EVALUATE=1")
		input, output := must(child.StdinPipe()), bufio.NewReader(must(child.StderrPipe()))
		check(child.Start())
		equal(t, strings.Contains(must(output.ReadString('\n')), "the seed is 0"), true)
		check(input.Close())
		equal(t, string(must(io.ReadAll(output))), "")
		check(child.Wait())
		return
	}
	rules := must(cairn.Open(background, cairn.Options{}))
	defer rules.Finish()
	question := cairn.Question{On: "login"}
	must(rules.Eval(background, question, question))
	must(io.ReadAll(os.Stdin))
}
