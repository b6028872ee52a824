// Tests of Go's rules that the shared cases cannot express. They use the agent at CAIRN_ADDR.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/signal"
	"sort"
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
	good, bad := cairn.Question{On: "redeem", Rates: map[string]uint64{"presents": 0}}, cairn.Question{On: "nobody"}
	for _, contexts := range [][]cairn.Context{{good, bad, good}, {bad, good, nil}, {bad}} {
		answers, err := rules.Eval(background, contexts...)
		equal(t, strings.Contains(err.Error(), "no trigger `nobody`"), true)
		equal(t, len(answers), len(contexts))
		for at, answer := range answers {
			question, _ := contexts[at].(cairn.Question)
			equal(t, answer.Err == nil && len(answer.Fired) > 0 && answer.Seed != 0, question.On == good.On)
		}
	}
}

func TestASecondSeedOrSecondMissesAreRefused(t *testing.T) {
	rules := must(cairn.Open(background, cairn.Options{}))
	defer rules.Finish()
	misses, login := cairn.Misses{"vault": {"crown": 3}}, cairn.Question{On: "login", Seed: 7}
	equal(t, must(rules.Roll(background, cairn.Roll{Table: "vault", Count: 1, Context: cairn.WithMisses(login, misses)})).Drops[0].Item, "crown")
	for expected, roll := range map[string]cairn.Roll{
		"move Seed":         {Context: login, Seed: 7},
		"move Misses":       {Context: login, Misses: misses},
		"remove WithMisses": {Context: cairn.WithMisses(cairn.Question{On: "login", Misses: misses}, nil)},
	} {
		_, err := rules.Roll(background, roll)
		equal(t, strings.Contains(fmt.Sprint(err), expected), true)
	}
}

type prepared []byte

func (context prepared) Bytes() []byte { return context }

// A 0.11 agent reads an omitted seed or time as 0.
func TestTheClientFillsInSeedAndTimeOnlyInItsCopyOfAContextThatOmitsThem(t *testing.T) {
	rules, conn := openMock(mock(t))
	defer rules.Finish()
	changed := rules.Changed()
	announce(conn, `{"digest": "2", "triggers": [{"name": "a"}], "counters": [`+strings.Repeat(`"", `, 17)+`"last"]}`)
	<-changed
	sent := func(one cairn.Context) string {
		go rules.Eval(background, one)
		return string(awaitRequest(conn)[8:])
	}
	zeros := strings.Repeat("\x00", 64)
	const end = "LG\x01\x00\x00\x00\x00\x00"
	equal(t, sent(prepared(zeros+"\x07claimed"+end)), zeros+"\x07claimed"+end)

	original, began := prepared(zeros+"\x07\xff\xffomits"+end), time.Now().UnixMilli()
	got := sent(original)
	equal(t, int64(binary.LittleEndian.Uint64([]byte(got[8:]))) >= began && got[16:24] != zeros[:8], true)
	equal(t, got[64:], "\x0c\xff\xffomits"+end)
	equal(t, string(original), zeros+"\x07\xff\xffomits"+end)

	got = sent(cairn.Question{On: "a", Player: 1, Rates: map[string]uint64{"last": 0}})
	equal(t, got[64+8*18:], "\xfd\xff\xffomits\x00\xff\xffomitsLG\x02\x00\x00\x00\x00\x00")
}

func TestTheNamesThatWereReadAreReportedUntilTheDigestChanges(t *testing.T) {
	const about = `{"digest": "%s", "generation": %d, "names": true, "params": [{"name": "a"}, {"name": "unread"}],
		"values": {"params": {"b": {"form": "one", "choices": [{"items": [{}]}]}}},
		"content": {"params": [{"name": "c", "items": [{}]}], "tables": [{"name": "t", "part": "%064d",
		"columns": [{"name": "key"}, {"name": "x"}]}]}}`
	rules, conn := openMock(mock(t))
	defer rules.Finish()
	load := func(digest string, generation int) *cairn.Version {
		changed := rules.Changed()
		// An empty part.
		check(binary.Write(conn, binary.LittleEndian, [12]uint32{40, 20}))
		announce(conn, fmt.Sprintf(about, digest, generation, 0))
		<-changed
		return rules.Version()
	}
	await := func(expected string) {
		for reported := ""; reported != expected; {
			var names []string
			for body := awaitRequest(conn); len(body) > 0; body = body[2+body[0]:] {
				names = append(names, string(body[2:2+body[0]]))
			}
			sort.Strings(names)
			reported = strings.Join(names, " ")
		}
	}
	version := load("2", 1)
	version.Reader([]string{"a"})(0)
	version.Param("absent")
	version.Text("c")
	table, _ := version.Table("t")
	table.Column("x")
	load("2", 2).Param("b")
	await("param.a param.b param.c table.t table.t.x")
	load("3", 3).Param("b")
	await("param.b")
}

func nextFrame(conn net.Conn) (kind uint32, body []byte) {
	var head [2]uint32
	check(binary.Read(conn, binary.LittleEndian, &head))
	body = make([]byte, head[0])
	must(io.ReadFull(conn, body))
	return head[1], body
}

// awaitRequest returns the body of the next frame that is no progress frame.
func awaitRequest(conn net.Conn) (body []byte) {
	const progress = 4
	for kind := uint32(progress); kind == progress; {
		kind, body = nextFrame(conn)
	}
	return body
}

// counted is the counters 1 to 5 of docs/socket.md, and the sum of the buckets.
type counted struct{ finished, failed, longLived, watched, abandoned, timed uint32 }

var (
	answered     = counted{finished: 1, watched: 1, timed: 1}
	abandoned    = counted{finished: 1, watched: 1, abandoned: 1, timed: 1}
	failed       = counted{failed: 1, watched: 1, timed: 1}
	streamed     = counted{finished: 1, longLived: 1}
	failedStream = counted{failed: 1, longLived: 1}
)

// openService opens rules on a mock. Their version has the empty name.
func openService(t *testing.T, listener net.Listener, options cairn.Options) (*cairn.Rules, net.Conn) {
	rules, conn := openMock(listener, options)
	t.Cleanup(rules.Finish)
	return rules, conn
}

// awaitEnd adds up progress frames until a request has ended. It also returns the last bucket that is in use.
func awaitEnd(conn net.Conn) (sum counted, bucket int) {
	for sum.finished+sum.failed == 0 {
		var counters [38]uint32
		_, body := nextFrame(conn)
		// The activity, the reads and two empty strings come first.
		padded := append(body[4+24+2+2:], make([]byte, 4*len(counters))...)
		check(binary.Read(bytes.NewReader(padded), binary.LittleEndian, &counters))
		sum = counted{counters[1], counters[2], counters[3], counters[4], counters[5], 0}
		for at, count := range counters[6:] {
			if sum.timed += count; count > 0 {
				bucket = at
			}
		}
	}
	return sum, bucket
}

// exchange is one request to a real server, as its handler sees it.
type exchange struct {
	http.ResponseWriter
	request *http.Request
	cancel  func()
}

// leave makes the client give up, and waits until the server knows.
func (one exchange) leave() {
	one.cancel()
	<-one.request.Context().Done()
}

func (one exchange) flush() { one.ResponseWriter.(http.Flusher).Flush() }

// send runs a handler for one request, and returns once the middleware has.
func send(middleware func(http.Handler) http.Handler, target, accept string, handle func(exchange)) {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	handler := middleware(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		handle(exchange{response, request, cancel})
	}))
	ended := make(chan struct{})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		defer close(ended)
		handler.ServeHTTP(response, request)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	defer server.Close()
	request := must(http.NewRequestWithContext(ctx, http.MethodGet, server.URL+target, nil))
	request.Header.Set("Accept", accept)
	if response, err := server.Client().Do(request); err == nil {
		_, _ = io.Copy(io.Discard, response.Body)
	}
	<-ended
}

// proxyTo forwards to a backend that has begun its response, and then calls interrupt.
func proxyTo(interrupt func(exchange)) func(exchange) {
	return func(one exchange) {
		hasBegun := make(chan struct{})
		backend := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
			response.(http.Flusher).Flush()
			<-hasBegun
			interrupt(one)
			panic(http.ErrAbortHandler)
		}))
		defer backend.Close()
		forward := httputil.NewSingleHostReverseProxy(must(url.Parse(backend.URL)))
		forward.ErrorLog = log.New(io.Discard, "", 0)
		forward.ModifyResponse = func(*http.Response) error {
			one.WriteHeader(http.StatusOK)
			close(hasBegun)
			return nil
		}
		forward.ServeHTTP(one.ResponseWriter, one.request)
	}
}

func TestTheMiddlewareCountsEachKindOfRequest(t *testing.T) {
	const stream = "text/event-stream"
	// The type is removed afterwards, so the middleware must have seen it while the stream was open.
	quietStream := func(one exchange) {
		one.Header().Set("Content-Type", "Text/Event-Stream; charset=utf-8")
		one.flush()
		one.Header().Del("Content-Type")
	}
	cases := []struct {
		name, accept string
		want         counted
		handle       func(exchange)
	}{
		{"no body", "", answered, func(exchange) {}},
		{"404", "", answered, func(one exchange) { one.WriteHeader(404) }},
		{"500", "", failed, func(one exchange) { one.WriteHeader(500) }},
		{"500 after the headers", "", failed, func(one exchange) { one.flush(); one.WriteHeader(500) }},
		{"panic after the headers", "", failed, func(one exchange) { one.flush(); panic("a bug") }},
		{"left without a response", "", abandoned, exchange.leave},
		{"left before the response", "", abandoned, func(one exchange) { one.leave(); fmt.Fprint(one, "late") }},
		{"left after early hints", "", abandoned, func(one exchange) { one.WriteHeader(103); one.leave() }},
		{"left after the status", "", answered, func(one exchange) { one.WriteHeader(200); one.leave() }},
		{"left after a write", "", answered, func(one exchange) { fmt.Fprint(one, "a"); one.leave() }},
		{"left after a flush", "", answered, func(one exchange) { one.flush(); one.leave() }},
		{"left before a 500", "", failed, func(one exchange) { one.leave(); one.WriteHeader(500) }},
		{"left before a panic", "", failed, func(one exchange) { one.leave(); panic("a bug") }},
		{"left before an abort", "", abandoned, func(one exchange) { one.leave(); panic(http.ErrAbortHandler) }},
		{"a proxy's client leaves", "", answered, proxyTo(exchange.leave)},
		{"a proxy's backend breaks", "", failed, proxyTo(func(exchange) {})},
		{"a quiet stream", "", streamed, func(one exchange) { quietStream(one); one.leave() }},
		{"a stream that panics", "", failedStream, func(one exchange) { quietStream(one); panic("a bug") }},
		{"a stream with unsent headers", stream, streamed, func(one exchange) { one.Header().Set("Vary", "*"); one.leave() }},
		{"a stream that never begins", stream, abandoned, exchange.leave},
		{"a stream is only one choice", stream + ";q=0.5, application/json", answered, func(exchange) {}},
		{"a long poll", "", streamed, func(one exchange) { cairn.RequestOf(one.request.Context()).SetLongLived(); one.leave() }},
		{"a websocket", "", streamed, func(one exchange) {
			conn, _, err := one.ResponseWriter.(http.Hijacker).Hijack()
			check(must(conn, err).Close())
		}},
	}
	listener, options := mock(t)
	var conns []net.Conn
	for _, one := range cases {
		rules, conn := openService(t, listener, options)
		conns = append(conns, conn)
		send(rules.Middleware, "/", one.accept, one.handle)
	}
	for at, one := range cases {
		if got, _ := awaitEnd(conns[at]); got != one.want {
			t.Errorf("%s: got %+v, want %+v", one.name, got, one.want)
		}
	}
}

func TestOnlyExcludedPathsAreNotCounted(t *testing.T) {
	listener, options := mock(t)
	rules, conn := openService(t, listener, options)
	middleware, isServed := rules.MiddlewareExcept("/healthz"), false
	send(middleware, "/healthz?full", "", func(exchange) { isServed = true })
	send(middleware, "/healthz/shop", "", func(one exchange) { one.WriteHeader(500) })
	got, _ := awaitEnd(conn)
	equal(t, got, failed)
	equal(t, isServed, true)
}

func TestTheServersOwnDeadlineIsNoDepartedClient(t *testing.T) {
	listener, options := mock(t)
	rules, conn := openService(t, listener, options)
	middleware := func(next http.Handler) http.Handler {
		return http.TimeoutHandler(rules.Middleware(next), time.Nanosecond, "")
	}
	send(middleware, "/", "", func(one exchange) { <-one.request.Context().Done() })
	got, _ := awaitEnd(conn)
	equal(t, got, answered)
}

func TestServeCountsDurationsAndWatchesOnlyIfTold(t *testing.T) {
	listener, options := mock(t)
	rules, conn := openService(t, listener, options)
	began := time.Now()
	check(rules.Serve(func(*cairn.Request) error { time.Sleep(20 * time.Millisecond); return nil }))
	atMostMs := time.Since(began).Seconds() * 1000
	got, bucket := awaitEnd(conn)
	equal(t, got, counted{finished: 1, timed: 1})
	equal(t, bucket >= 9 && math.Pow(2, float64(bucket-1)/2) < atMostMs, true)

	check(rules.Serve(func(request *cairn.Request) error { request.SetClientLeft(true); return nil }))
	got, _ = awaitEnd(conn)
	equal(t, got, abandoned)

	// An overdue request counts while it is open, and only then.
	rules.ServeRequests(cairn.ServiceOptions{Timeout: time.Nanosecond})
	check(rules.Serve(func(*cairn.Request) error { got, _ = awaitEnd(conn); return nil }))
	equal(t, got, counted{failed: 1, timed: 1})
	rules.ServeRequests(cairn.ServiceOptions{})
	check(rules.Serve(func(request *cairn.Request) error { request.SetLongLived(); return nil }))
	got, _ = awaitEnd(conn)
	equal(t, got, streamed)
}

func TestTheMiddlewareDeletesUploadsAndPassesOnPanics(t *testing.T) {
	rules, _ := openMock(mock(t))
	defer rules.Finish()
	folder, body := t.TempDir(), &bytes.Buffer{}
	t.Setenv("TMPDIR", folder)
	form := multipart.NewWriter(body)
	must(must(form.CreateFormFile("replay", "replay")).Write(make([]byte, 100)))
	check(form.Close())
	left, cancel := context.WithCancel(background)
	cancel()
	request := httptest.NewRequest(http.MethodPost, "/", body).WithContext(left)
	request.Header.Set("Content-Type", form.FormDataContentType())
	defer func() {
		equal(t, recover() == http.ErrAbortHandler, true)
		equal(t, len(must(os.ReadDir(folder))), 0)
	}()
	rules.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		check(request.ParseMultipartForm(1))
		equal(t, len(must(os.ReadDir(folder))), 1)
		panic(http.ErrAbortHandler)
	})).ServeHTTP(httptest.NewRecorder(), request)
}

// brokenWriter is like the server's writer since Go 1.20, after its client has left.
type brokenWriter struct{ *httptest.ResponseRecorder }

func (brokenWriter) FlushError() error { return io.ErrClosedPipe }

type wrappedWriter struct{ http.ResponseWriter }

func (writer wrappedWriter) Unwrap() http.ResponseWriter { return writer.ResponseWriter }

func TestTheMiddlewarePassesOnFlushErrors(t *testing.T) {
	rules, _ := openMock(mock(t))
	defer rules.Finish()
	working := httptest.NewRecorder()
	for writer, want := range map[http.ResponseWriter]error{
		working:                                nil,
		brokenWriter{working}:                  io.ErrClosedPipe,
		wrappedWriter{brokenWriter{working}}:   io.ErrClosedPipe,
		struct{ http.ResponseWriter }{working}: http.ErrNotSupported,
	} {
		rules.Middleware(http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
			equal(t, response.(interface{ FlushError() error }).FlushError() == want, true)
		})).ServeHTTP(writer, httptest.NewRequest(http.MethodGet, "/", nil))
	}
	equal(t, working.Flushed, true)
}

func TestAFlagFallsBackOnlyIfItCannotBeRead(t *testing.T) {
	rules := must(cairn.Open(background, cairn.Options{}))
	defer rules.Finish()
	value, variant, err := rules.ParamFor(background, "season", 17, time.Time{})
	flag := rules.Flag(background, "season", 17, cairn.Value{Raw: 99})
	equal(t, !flag.FellBack && flag.Err == nil && flag.Value == must(value, err) && flag.Variant == variant, true)
	flag = rules.Flag(background, "nobody", 17, cairn.Value{Raw: 99})
	equal(t, flag.FellBack && flag.Raw == 99 && errors.Is(flag.Err, cairn.ErrNoParam), true)
}

func TestAFlagDoesNotWaitForAFrozenOrLostAgent(t *testing.T) {
	// A read that waited would end with its context's error.
	ended, cancel := context.WithCancel(background)
	cancel()
	fallsBack := func(flag cairn.Flag) {
		t.Helper()
		equal(t, flag.FellBack && flag.Bool() && flag.Err == cairn.ErrUnreachable, true)
	}
	listener, options := mock(t)
	rules, conn := openMock(listener, options)
	read := func(ctx context.Context) cairn.Flag { return rules.Flag(ctx, "shop", 7, cairn.Value{Raw: 1}) }
	fallsBack(read(background))
	for read(ended).Err != cairn.ErrUnreachable {
		// The silence began a moment after the first read did.
	}

	// The agent thaws: it answers, and the new version shows that the answer has arrived.
	changed := rules.Changed()
	awaitRequest(conn)
	check(binary.Write(conn, binary.LittleEndian, []uint32{0, 21}))
	announce(conn, `{"digest": "2"}`)
	<-changed
	inFlight := start(func() cairn.Flag { return read(background) })
	awaitRequest(conn)
	check(conn.Close())
	fallsBack(<-inFlight)
	reconnecting := must(listener.Accept())
	fallsBack(read(ended))
	rules.Finish()
	check(reconnecting.Close())
}
