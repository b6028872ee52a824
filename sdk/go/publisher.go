package cairn

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"time"
	"unicode/utf8"
)

// Limits of events: see docs/events.md.
const (
	nameBytesMax    = 128
	payloadBytesMax = 16 << 10
	batchCountMax   = 256
	// batchBytesMax leaves half of a request for its cursor.
	batchBytesMax = 512 << 10
	queueCountMax = 4096
)

var (
	// ErrQueueFull is returned by Publish while 4,096 events have no result.
	ErrQueueFull = fmt.Errorf("%d events are waiting for the agent, which is the limit; flush, or publish later", queueCountMax)
	// ErrPublisherClosed is returned by Publish after Close.
	ErrPublisherClosed = errors.New("the publisher is closed")
)

// Event is an event to publish.
type Event struct {
	// Topic has 1 to 128 bytes.
	Topic string `json:"topic"`
	// Payload is encoded with encoding/json, to at most 16 KiB. Pass encoded JSON as a json.RawMessage.
	Payload any `json:"payload"`
	// Channel limits delivery to the consumers of RULESET/NAME; "*" means all. By default the event
	// reaches those that share a channel name with the agent.
	Channel string `json:"channel,omitempty"`
	// Key deduplicates the event across publishers and agents. Retries need none.
	Key *EventKey `json:"key,omitempty"`
	// After is a cursor. The event is ordered after everything that the cursor has seen.
	After string `json:"-"`
}

// EventKey identifies something that must happen once in the fleet.
type EventKey struct {
	Scope string `json:"scope"`
	N     uint64 `json:"n"`
}

// encode applies the agent's checks, because an invalid event would fail its whole batch there.
func (event Event) encode() (json.RawMessage, error) {
	if err := checkName("topic", event.Topic); err != nil {
		return nil, err
	}
	if event.Key != nil {
		if err := checkName("key scope", event.Key.Scope); err != nil {
			return nil, err
		}
	}
	payload, err := encodeJSON(event.Payload)
	switch {
	case err != nil:
		return nil, fmt.Errorf("the payload is not JSON: %w", err)
	case !utf8.Valid(payload):
		return nil, errors.New("the payload is not UTF-8")
	case len(payload) > payloadBytesMax:
		return nil, fmt.Errorf("the payload is %d bytes, limit %d", len(payload), payloadBytesMax)
	}
	event.Payload = payload
	return encodeJSON(event)
}

func checkName(what, name string) error {
	if name == "" || len(name) > nameBytesMax || !utf8.ValidString(name) {
		return fmt.Errorf("the %s %.32q is %d bytes; use 1 to %d bytes of UTF-8", what, name, len(name), nameBytesMax)
	}
	return nil
}

// PublishError reports an event that the agent did not confirm.
type PublishError struct {
	// MaybeStored is true if an attempt may have stored the event, so that publishing it again could duplicate it.
	MaybeStored bool
	// Err is the last attempt's error. It wraps a *Problem if the agent responded.
	Err error
}

func (failure *PublishError) Error() string {
	if failure.MaybeStored {
		return "the event may have been stored: " + failure.Err.Error()
	}
	return "the event was not stored: " + failure.Err.Error()
}

// Unwrap returns Err.
func (failure *PublishError) Unwrap() error { return failure.Err }

// Receipt is the future result of Publish.
type Receipt struct {
	done chan struct{}
	id   string
	err  error
}

// Done returns a channel that is closed once the event has a result.
func (receipt *Receipt) Done() <-chan struct{} { return receipt.done }

// Wait returns the stored event's id, or a *PublishError. If ctx ends first, the event stays queued.
func (receipt *Receipt) Wait(ctx context.Context) (string, error) {
	select {
	case <-receipt.done:
	case <-ctx.Done():
	}
	// A result wins over an ended context.
	select {
	case <-receipt.done:
		return receipt.id, receipt.err
	default:
		return "", ctx.Err()
	}
}

// PublisherOptions configure a Publisher.
type PublisherOptions struct {
	Agent Agent
	// Replicas is how many other nodes must store an event before it is confirmed.
	Replicas uint8
	// Timeout is how long a batch is retried, counted from its newest event. It defaults to one minute.
	Timeout time.Duration
}

type queued struct {
	encoded        json.RawMessage
	channel, after string
	deadline       time.Time
	receipt        *Receipt
}

// Publisher publishes events in order, in batches that it retries under an idempotency key. It is safe for
// concurrent use.
type Publisher struct {
	client  *client
	options PublisherOptions
	id      [16]byte
	cancel  context.CancelFunc
	stopped chan struct{}

	state monitor
	// The events without a result. The batch in flight is at the front.
	queue []queued
	// How many events have a result.
	settled  uint64
	isClosed bool
	// The last attempt's error, and the first failed result since the last Flush.
	problem, failure error
}

// NewPublisher starts a publisher. The agent need not be running yet. Go has no exit handlers, so call
// Close before main returns or calls os.Exit: queued events are lost otherwise.
func NewPublisher(options PublisherOptions) (*Publisher, error) {
	if options.Timeout < 0 {
		return nil, fmt.Errorf("the timeout %s is negative", options.Timeout)
	}
	if options.Timeout == 0 {
		options.Timeout = time.Minute
	}
	client, err := newClient(options.Agent)
	if err != nil {
		return nil, err
	}
	publisher := &Publisher{client: client, options: options, stopped: make(chan struct{})}
	if _, err = rand.Read(publisher.id[:]); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	publisher.cancel = cancel
	go publisher.run(ctx)
	return publisher, nil
}

// Publish queues an event without blocking. It fails for an invalid event, and with ErrQueueFull or
// ErrPublisherClosed.
func (publisher *Publisher) Publish(event Event) (*Receipt, error) {
	encoded, err := event.encode()
	if err != nil {
		return nil, err
	}
	publisher.state.Lock()
	defer publisher.state.Unlock()
	if publisher.isClosed {
		return nil, ErrPublisherClosed
	}
	if len(publisher.queue) >= queueCountMax {
		return nil, ErrQueueFull
	}
	receipt, deadline := &Receipt{done: make(chan struct{})}, time.Now().Add(publisher.options.Timeout)
	publisher.queue = append(publisher.queue, queued{encoded, event.Channel, event.After, deadline, receipt})
	publisher.state.notify()
	return receipt, nil
}

// Flush waits until every event published so far has a result. It returns the first *PublishError since the
// previous Flush, or an error that wraps ctx.Err().
func (publisher *Publisher) Flush(ctx context.Context) error {
	publisher.state.Lock()
	defer publisher.state.Unlock()
	target := publisher.settled + uint64(len(publisher.queue))
	if err := publisher.state.await(ctx, func() bool { return publisher.settled >= target }); err != nil {
		return fmt.Errorf("%d events are not confirmed: %w", target-publisher.settled, err)
	}
	failure := publisher.failure
	publisher.failure = nil
	return failure
}

// Health returns the backlog and the current problem.
func (publisher *Publisher) Health() Health {
	publisher.state.Lock()
	defer publisher.state.Unlock()
	return Health{len(publisher.queue), publisher.problem}
}

// Close flushes and stops. If ctx ends first, the remaining events fail.
func (publisher *Publisher) Close(ctx context.Context) error {
	publisher.state.Lock()
	publisher.isClosed = true
	publisher.state.Unlock()
	err := publisher.Flush(ctx)
	publisher.cancel()
	<-publisher.stopped
	return err
}

// run returns once ctx has ended and every event has a result.
func (publisher *Publisher) run(ctx context.Context) {
	defer close(publisher.stopped)
	defer publisher.client.transport.CloseIdleConnections()
	publisher.state.Lock()
	defer publisher.state.Unlock()
	for publisher.state.await(ctx, func() bool { return len(publisher.queue) > 0 }) == nil {
		batch, key := firstBatch(publisher.queue), fmt.Sprintf("%x-%d", publisher.id, publisher.settled)
		publisher.state.Unlock()
		ids, err := publisher.deliver(ctx, batch, key)
		publisher.state.Lock()
		for index, event := range batch {
			if event.receipt.err = err; err == nil {
				event.receipt.id = ids[index]
			}
			close(event.receipt.done)
			publisher.queue[index] = queued{}
		}
		if publisher.failure == nil {
			publisher.failure = err
		}
		publisher.queue = publisher.queue[len(batch):]
		publisher.settled += uint64(len(batch))
		publisher.state.notify()
	}
}

// firstBatch returns the leading events that can share a request. They have one channel, because an unknown
// channel fails the whole request.
func firstBatch(queue []queued) []queued {
	first, size := queue[0], 0
	for index, event := range queue {
		size += len(event.encoded)
		isFull := index == batchCountMax || index > 0 && size > batchBytesMax
		if isFull || event.channel != first.channel || event.after != first.after {
			return queue[:index]
		}
	}
	return queue
}

// deliver repeats one request until it succeeds, is refused for good, or runs out of time.
func (publisher *Publisher) deliver(ctx context.Context, batch []queued, key string) ([]string, error) {
	ctx, cancel := context.WithDeadline(ctx, batch[len(batch)-1].deadline)
	defer cancel()
	request := struct {
		Events []json.RawMessage `json:"events"`
		Level  string            `json:"level,omitempty"`
		Cursor string            `json:"cursor,omitempty"`
	}{Cursor: batch[0].after}
	for _, event := range batch {
		request.Events = append(request.Events, event.encoded)
	}
	if replicas := publisher.options.Replicas; replicas > 0 {
		request.Level = fmt.Sprintf("replicated:%d", replicas)
	}
	failure := &PublishError{Err: errors.New("expired: it was still queued at its timeout or at Close")}
	for retries := 0; ctx.Err() == nil; retries++ {
		var accepted struct{ IDs []string }
		connected := false
		trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected = true }}
		header := http.Header{"Idempotency-Key": {key}, "Idempotency-Scope": {"fleet"}}
		err := publisher.client.post(httptrace.WithClientTrace(ctx, trace), "/v1/events/batch", header, request, &accepted)
		if err == nil && len(accepted.IDs) != len(batch) {
			err = fmt.Errorf("the response has %d ids for %d events", len(accepted.IDs), len(batch))
		}
		publisher.state.Lock()
		publisher.problem = err
		publisher.state.Unlock()
		if err == nil {
			return accepted.IDs, nil
		}
		failure.Err = err
		failure.MaybeStored = failure.MaybeStored || connected && !storedNothing(err)
		if isFinal(err) {
			break
		}
		backOff(ctx, retries)
	}
	return nil, failure
}

// storedNothing reports whether a response proves that its request had no effect.
func storedNothing(err error) bool {
	var problem *Problem
	return errors.As(err, &problem) &&
		(problem.Status < http.StatusInternalServerError || problem.Code == "unavailable" || problem.Code == "disk-full")
}
