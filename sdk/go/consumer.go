package cairn

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// An abandoned request may reach the agent after its retry, and replace the retry's session. Within
// reorderWindow of such a retry, a replacement is not attributed to another consumer.
const reorderWindow = 2 * time.Second

// ErrConsumerClosed is returned by calls on a closed Consumer.
var ErrConsumerClosed = errors.New("the consumer is closed")

// ConsumerOptions configure a Consumer.
type ConsumerOptions struct {
	Agent Agent
	// Name identifies the cursor that the agent keeps. Each running instance needs its own.
	Name string
	// Topics defaults to all topics.
	Topics []string
	// Channels defaults to those that the agent serves.
	Channels []string
	// Cursor overrides the agent's cursor. For exactly-once effects over a crash, store each Message.Cursor in
	// the transaction of its effect, and pass the last one here.
	Cursor string
}

// position is a place in the sequence of messages that the game has taken.
type position struct {
	cursor           string
	messages, events uint64
}

// Consumer receives each event once, and reconnects by itself. It is safe for concurrent use, but
// acknowledgements are cumulative, so process messages in order.
type Consumer struct {
	client  *client
	name    string
	cancel  context.CancelFunc
	stopped chan struct{}

	state monitor
	queue []Message
	// Returned to the game, acknowledged by it, and on the agent's disk: stored ≤ acked ≤ taken.
	taken, acked, stored position
	// The number of the last event or gap that was taken.
	lastEffect uint64
	// The agent merges every acknowledgement with the session's starting cursor. An acknowledgement before this
	// message would therefore also cover events or a gap that the game has not processed.
	barrier      uint64
	isSubscribed bool
	// The agent did not know the name, and the game has not learned that yet.
	isNew bool
	// The last attempt's error, and why the subscription is over.
	problem, ended error
}

// NewConsumer subscribes in the background. The agent need not be running yet. A new name receives the events
// that are published after its first MessageSubscribed.
func NewConsumer(options ConsumerOptions) (*Consumer, error) {
	if err := checkName("consumer name", options.Name); err != nil {
		return nil, err
	}
	query := url.Values{"consumer": {options.Name}}
	for parameter, names := range map[string][]string{"topics": options.Topics, "channel": options.Channels} {
		for _, name := range names {
			if name == "" || strings.Contains(name, ",") {
				return nil, fmt.Errorf("cannot subscribe to %q: a topic or channel must not be empty or contain a comma", name)
			}
		}
		if len(names) > 0 {
			query.Set(parameter, strings.Join(names, ","))
		}
	}
	client, err := newClient(options.Agent)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	consumer := &Consumer{client: client, name: options.Name, cancel: cancel, stopped: make(chan struct{})}
	consumer.taken.cursor = options.Cursor
	go consumer.run(ctx, query)
	return consumer, nil
}

// Next waits for a message. Any error but that of ctx is final: it is ErrConsumerClosed or wraps a *Problem.
func (consumer *Consumer) Next(ctx context.Context) (*Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	consumer.state.Lock()
	defer consumer.state.Unlock()
	if err := consumer.state.await(ctx, func() bool { return len(consumer.queue) > 0 || consumer.ended != nil }); err != nil {
		return nil, err
	}
	return consumer.take()
}

// Poll is Next for a tick loop: it returns nil instead of waiting.
func (consumer *Consumer) Poll() (*Message, error) {
	consumer.state.Lock()
	defer consumer.state.Unlock()
	return consumer.take()
}

func (consumer *Consumer) take() (*Message, error) {
	if len(consumer.queue) == 0 {
		return nil, consumer.ended
	}
	message := consumer.queue[0]
	consumer.queue = consumer.queue[1:]
	consumer.taken.cursor = message.Cursor
	consumer.taken.messages++
	if message.Kind == MessageEvent {
		consumer.taken.events++
	}
	if message.Kind == MessageSubscribed {
		message.NewConsumer, consumer.isNew = consumer.isNew, false
	} else {
		consumer.lastEffect = consumer.taken.messages
	}
	message.consumer, message.position = consumer, consumer.taken
	return &message, nil
}

// Ack acknowledges a message and all before it, without blocking. The agent pauses at 256 unacknowledged events,
// also if the game keeps the cursor.
func (consumer *Consumer) Ack(message *Message) error {
	if message == nil || message.consumer != consumer {
		return errors.New("the message was not returned by this consumer")
	}
	consumer.state.Lock()
	defer consumer.state.Unlock()
	if message.position.messages > consumer.acked.messages {
		consumer.acked = message.position
		consumer.state.notify()
	}
	return consumer.ended
}

// Flush waits until the acknowledgements so far are on the agent's disk. After a reconnection, that requires
// acknowledging every event taken before it, and any gap.
func (consumer *Consumer) Flush(ctx context.Context) error {
	consumer.state.Lock()
	defer consumer.state.Unlock()
	target := consumer.acked.messages
	err := consumer.state.await(ctx, func() bool { return consumer.stored.messages >= target || consumer.ended != nil })
	if consumer.stored.messages >= target {
		return nil
	}
	if err == nil {
		err = consumer.ended
	}
	return fmt.Errorf("acknowledgements are not stored: %w", err)
}

// Health returns the number of unacknowledged events and the current problem.
func (consumer *Consumer) Health() Health {
	consumer.state.Lock()
	defer consumer.state.Unlock()
	return Health{int(consumer.taken.events - consumer.acked.events), consumer.problem}
}

// Close flushes until ctx ends, and then disconnects. Set a deadline, because the agent may be down.
func (consumer *Consumer) Close(ctx context.Context) error {
	err := consumer.Flush(ctx)
	consumer.cancel()
	<-consumer.stopped
	return err
}

func (consumer *Consumer) run(ctx context.Context, query url.Values) {
	defer close(consumer.stopped)
	defer consumer.client.transport.CloseIdleConnections()
	ended, isUnanswered := ErrConsumerClosed, false
	for retries := 0; ctx.Err() == nil; retries++ {
		// Acknowledgements use the same context, on another goroutine.
		var connections int32
		trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { atomic.AddInt32(&connections, 1) }}
		opened, err := consumer.session(httptrace.WithClientTrace(ctx, trace), query)
		// The only final error of an open session is its replacement.
		isReordered := isUnanswered && time.Since(opened) < reorderWindow
		if isFinal(err) && !isReordered {
			ended = err
			break
		}
		isUnanswered = isUnanswered || atomic.LoadInt32(&connections) > 0 && !storedNothing(err)
		if !opened.IsZero() {
			retries, isUnanswered = 0, false
		}
		backOff(ctx, retries)
	}
	consumer.state.Lock()
	defer consumer.state.Unlock()
	consumer.problem, consumer.ended = ended, ended
	consumer.state.notify()
}

// session runs one connection, which resumes after the last message that the game has taken. It returns
// when the agent opened the session, or the zero time.
func (consumer *Consumer) session(ctx context.Context, query url.Values) (opened time.Time, err error) {
	consumer.state.Lock()
	query.Set("cursor", consumer.taken.cursor)
	consumer.barrier = consumer.lastEffect
	consumer.state.Unlock()

	session, end := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		consumer.acknowledge(ctx, session)
	}()
	err = consumer.client.stream(ctx, "/v1/events?"+query.Encode(), func(message Message) error {
		if message.Kind == MessageSubscribed {
			opened = time.Now()
		}
		return consumer.receive(message)
	})

	consumer.state.Lock()
	consumer.queue, consumer.isSubscribed, consumer.problem = nil, false, err
	consumer.state.Unlock()
	end()
	<-done
	return opened, err
}

func (consumer *Consumer) receive(message Message) error {
	consumer.state.Lock()
	defer consumer.state.Unlock()
	if len(consumer.queue) >= queueCountMax {
		return fmt.Errorf("the agent sent more than %d unacknowledged events", queueCountMax)
	}
	switch message.Kind {
	case MessageGap:
		// A gap is the first message of its session.
		consumer.barrier = consumer.taken.messages + 1
	case MessageSubscribed:
		consumer.isSubscribed, consumer.problem = true, nil
		consumer.isNew = consumer.isNew || message.NewConsumer
	}
	consumer.queue = append(consumer.queue, message)
	consumer.state.notify()
	return nil
}

// acknowledge sends the newest acknowledgement until the session ends. It then completes a request in flight,
// which could otherwise arrive in the next session and bypass its barrier.
func (consumer *Consumer) acknowledge(ctx, session context.Context) {
	path := "/v1/consumers/" + url.PathEscape(consumer.name) + "/ack"
	isDue := func() bool {
		acked := consumer.acked.messages
		return consumer.isSubscribed && acked > consumer.stored.messages && acked >= consumer.barrier
	}
	consumer.state.Lock()
	defer consumer.state.Unlock()
	for retries := 0; consumer.state.await(session, isDue) == nil; {
		acked := consumer.acked
		consumer.state.Unlock()
		err := consumer.client.post(ctx, path, http.Header{}, map[string]string{"cursor": acked.cursor}, &struct{}{})
		if err != nil {
			backOff(session, retries)
			retries++
		}
		consumer.state.Lock()
		if consumer.isSubscribed {
			consumer.problem = err
		}
		if err == nil {
			consumer.stored, retries = acked, 0
			consumer.state.notify()
		}
	}
}
