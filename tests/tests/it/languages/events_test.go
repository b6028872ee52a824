// Tests of the Go event API that the driver cannot express. They use the agent at CAIRN_ADDR.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn.example/cairn"
)

var background = context.Background()

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func as[T error](t *testing.T, err error) (target T) {
	t.Helper()
	if !errors.As(err, any(&target)) {
		t.Fatalf("got %v, want a %T", err, target)
	}
	return target
}

// proxy forwards to the agent. It cuts the connection in place of the first `lost` responses.
func proxy(lost int32) *httptest.Server {
	forward := httputil.NewSingleHostReverseProxy(must(url.Parse(os.Getenv("CAIRN_ADDR"))))
	return httptest.NewServer(http.HandlerFunc(func(writer http.ResponseWriter, request *http.Request) {
		if atomic.AddInt32(&lost, -1) >= 0 {
			forward.ServeHTTP(httptest.NewRecorder(), request)
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(writer, request)
	}))
}

// subscribe consumes the topic that is named after the test, under a name that needs escaping.
func subscribe(t *testing.T, address string) *cairn.Consumer {
	options := cairn.ConsumerOptions{Agent: cairn.Agent{Address: address}, Name: t.Name() + " /?&é", Topics: []string{t.Name()}}
	consumer := must(cairn.NewConsumer(options))
	equal(t, must(consumer.Next(background)).Kind, cairn.MessageSubscribed)
	return consumer
}

func publisherAt(address string, timeout time.Duration) *cairn.Publisher {
	return must(cairn.NewPublisher(cairn.PublisherOptions{Agent: cairn.Agent{Address: address}, Timeout: timeout}))
}

func TestLostResponsesDuplicateNothing(t *testing.T) {
	consumer, publisher := subscribe(t, ""), publisherAt(proxy(2).URL, 0)
	for n := 0; n < 2; n++ {
		id := must(must(publisher.Publish(cairn.Event{Topic: t.Name()})).Wait(background))
		equal(t, must(consumer.Next(background)).ID, id)
	}
	// A refusal does not tell what became of the attempt before it.
	publisher = publisherAt(proxy(1).URL, 0)
	must(publisher.Publish(cairn.Event{Topic: t.Name(), Channel: "no/such"}))
	equal(t, as[*cairn.PublishError](t, publisher.Close(background)).MaybeStored, true)
}

func TestBadEventsFailAlone(t *testing.T) {
	publisher, largest := publisherAt("", 0), strings.Repeat("<", 16<<10-2)
	for _, event := range []cairn.Event{
		{},
		{Topic: strings.Repeat("t", 129)},
		{Topic: "t", Payload: largest + "<"},
		{Topic: "t", Payload: json.RawMessage("{")},
		{Topic: "t", Payload: json.RawMessage("\"\xff\"")},
	} {
		_, err := publisher.Publish(event)
		equal(t, err != nil, true)
	}
	must(publisher.Publish(cairn.Event{Topic: "t", Channel: "no/such"}))
	// Together they exceed one request.
	var receipts []*cairn.Receipt
	for n := 0; n < 70; n++ {
		receipts = append(receipts, must(publisher.Publish(cairn.Event{Topic: "t", Payload: largest})))
	}
	err := publisher.Close(background)
	equal(t, as[*cairn.Problem](t, err).Code, "unknown-channel")
	equal(t, as[*cairn.PublishError](t, err).MaybeStored, false)
	for _, receipt := range receipts {
		must(receipt.Wait(background))
	}
}

func TestPublishingWithoutAnAgentIsBounded(t *testing.T) {
	event := cairn.Event{Topic: "t"}
	_, err := must(publisherAt(t.TempDir(), time.Millisecond).Publish(event)).Wait(background)
	equal(t, as[*cairn.PublishError](t, err).MaybeStored, false)

	publisher := publisherAt(t.TempDir(), time.Hour)
	var last *cairn.Receipt
	for n := 0; n < 4096; n++ {
		last = must(publisher.Publish(event))
	}
	_, err = publisher.Publish(event)
	equal(t, errors.Is(err, cairn.ErrQueueFull), true)
	ended, cancel := context.WithCancel(background)
	cancel()
	equal(t, errors.Is(publisher.Close(ended), context.Canceled), true)
	_, err = last.Wait(ended)
	equal(t, as[*cairn.PublishError](t, err).MaybeStored, false)
}

func TestKeysAndMultilinePayloadsArriveIntact(t *testing.T) {
	consumer, key := subscribe(t, ""), cairn.EventKey{Scope: "s", N: math.MaxUint64}
	body := strings.NewReader(`{"topic":"` + t.Name() + "\",\"payload\":[1,\r2,\r\n\n3]}")
	check(must(http.Post(os.Getenv("CAIRN_ADDR")+"/v1/events", "application/json", body)).Body.Close())
	first := must(consumer.Next(background))
	equal(t, string(must(json.Marshal(first.Payload))), "[1,2,3]")
	must(publisherAt("", 0).Publish(cairn.Event{Topic: t.Name(), Key: &key, After: first.Cursor}))
	equal(t, *must(consumer.Next(background)).Key, key)
	equal(t, must(consumer.Poll()), nil)
}

func TestAReconnectionDoesNotAcknowledgeUnprocessedEvents(t *testing.T) {
	link := proxy(0)
	consumer, publisher := subscribe(t, link.URL), publisherAt("", 0)
	must(publisher.Publish(cairn.Event{Topic: t.Name()}))
	must(publisher.Publish(cairn.Event{Topic: t.Name()}))
	first, second := must(consumer.Next(background)), must(consumer.Next(background))
	link.CloseClientConnections()
	equal(t, must(consumer.Next(background)).Kind, cairn.MessageSubscribed)
	check(consumer.Ack(first))
	equal(t, consumer.Health().Pending, 1)
	brief, cancel := context.WithTimeout(background, 200*time.Millisecond)
	defer cancel()
	equal(t, errors.Is(consumer.Flush(brief), context.DeadlineExceeded), true)

	successor := subscribe(t, "")
	equal(t, must(successor.Next(background)).ID, first.ID)
	equal(t, must(successor.Next(background)).ID, second.ID)
	_, err := consumer.Next(background)
	equal(t, as[*cairn.Problem](t, err).Code, "consumer-replaced")
}

func TestANegativeMaximumAgeIsRefused(t *testing.T) {
	_, err := cairn.NewConsumer(cairn.ConsumerOptions{Name: "aged", MaxAge: -1})
	equal(t, err != nil, true)
}

// The stream is canned, because an agent needs days to produce a gap of unknown size.
func TestGapsAreReported(t *testing.T) {
	for events, missed := range map[string]int64{"120": 120, "null": -1} {
		open := []byte(":\n\nevent: open\n" + `data: {"cursor":"c","gap":{"events":` + events + "}}\n\n")
		server := httptest.NewServer(http.HandlerFunc(func(writer http.ResponseWriter, request *http.Request) {
			must(writer.Write(open))
			writer.(http.Flusher).Flush()
			<-request.Context().Done()
		}))
		consumer := must(cairn.NewConsumer(cairn.ConsumerOptions{Agent: cairn.Agent{Address: server.URL}, Name: "late"}))
		gap := must(consumer.Next(background))
		equal(t, gap.Kind, cairn.MessageGap)
		equal(t, gap.Missed, missed)
		equal(t, gap.Cursor, "c")
		check(consumer.Close(background))
		server.Close()
	}
}
