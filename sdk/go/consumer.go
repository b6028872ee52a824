package cairn

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync"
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
	// Cursor overrides the agent's cursor. Save the latest Message.Cursor with the game's state, and pass it here.
	// Otherwise a crash loses the events that were acknowledged after the last save.
	Cursor string
	// MaxAge skips older events, and reports them as a MessageGap. Zero means no limit.
	MaxAge time.Duration
}

var lastInstance int64

// nextInstance returns the microseconds since 1970, strictly increasing within the process.
func nextInstance() int64 {
	for {
		last, next := atomic.LoadInt64(&lastInstance), time.Now().UnixMicro()
		if next <= last {
			next = last + 1
		}
		if atomic.CompareAndSwapInt64(&lastInstance, last, next) {
			return next
		}
	}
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
	// Tells this consumer from its replacement.
	instance string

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
	// A session was open before, so the consumer must not take its name from another.
	isResume bool
	pauses   pauseDetector
	// A replacement may have handled this session's messages, so they are withheld.
	isStale bool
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
	if options.MaxAge < 0 {
		return nil, fmt.Errorf("the maximum age is %s; it must not be negative", options.MaxAge)
	}
	if options.MaxAge > 0 {
		query.Set("max_age", fmt.Sprintf("%dms", (options.MaxAge-1).Milliseconds()+1))
	}
	client, err := newClient(options.Agent)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	consumer := &Consumer{client: client, name: options.Name, cancel: cancel, stopped: make(chan struct{})}
	consumer.taken.cursor, consumer.pauses.lastBeat = options.Cursor, time.Now()
	consumer.instance = strconv.FormatInt(nextInstance(), 10)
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
	for {
		if err := consumer.state.await(ctx, func() bool { return consumer.hasMessage() || consumer.ended != nil }); err != nil {
			return nil, err
		}
		if message, err := consumer.take(); message != nil || err != nil {
			return message, err
		}
	}
}

// Poll is Next for a tick loop: it returns nil instead of waiting.
func (consumer *Consumer) Poll() (*Message, error) {
	consumer.state.Lock()
	defer consumer.state.Unlock()
	return consumer.take()
}

func (consumer *Consumer) hasMessage() bool {
	return consumer.ended == nil && !consumer.isStale && len(consumer.queue) > 0
}

// beat records that the process is running. After a pause, the session is stale.
func (consumer *Consumer) beat() {
	consumer.isStale = consumer.isStale || consumer.pauses.beat(time.Now())
	if !consumer.isStale && consumer.isSubscribed && len(consumer.queue) == 0 {
		consumer.pauses.progress()
	}
}

func (consumer *Consumer) take() (*Message, error) {
	consumer.beat()
	if !consumer.hasMessage() {
		return nil, consumer.ended
	}
	message := consumer.queue[0]
	consumer.queue = consumer.queue[1:]
	if len(consumer.queue) == 0 {
		consumer.state.notify()
	}
	consumer.taken.cursor = message.Cursor
	consumer.taken.messages++
	if message.Kind == MessageEvent {
		consumer.taken.events++
		consumer.pauses.progress()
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
	consumer.end(ended)
}

// end ends the subscription permanently. The caller holds the lock.
func (consumer *Consumer) end(reason error) {
	if consumer.ended == nil {
		consumer.ended = reason
	}
	consumer.problem = consumer.ended
	consumer.cancel()
	consumer.state.notify()
}

// session runs one connection, which resumes after the last message that the game has taken. It returns
// when the agent opened the session, or the zero time.
func (consumer *Consumer) session(ctx context.Context, query url.Values) (opened time.Time, err error) {
	consumer.state.Lock()
	query.Set("cursor", consumer.taken.cursor)
	consumer.barrier = consumer.lastEffect
	consumer.isStale, consumer.pauses.lastBeat = false, time.Now()
	header := consumer.header()
	if consumer.isResume {
		header.Set("Cairn-Resume", "true")
	}
	consumer.state.Unlock()

	session, end := context.WithCancel(ctx)
	var workers sync.WaitGroup
	workers.Add(2)
	go func() {
		defer workers.Done()
		consumer.awaitPause(session)
		end()
	}()
	go func() {
		defer workers.Done()
		consumer.acknowledge(ctx, session)
	}()
	err = consumer.client.stream(session, "/v1/events?"+query.Encode(), header, func(message Message) error {
		if message.Kind == MessageSubscribed {
			opened = time.Now()
		}
		return consumer.receive(message)
	})

	consumer.state.Lock()
	if query.Has("max_age") && errors.Is(err, errBroken) {
		// The agent ends every stream at the same old event, until the game has taken the events before it.
		draining, cancel := context.WithTimeout(session, pauseMin)
		_ = consumer.state.await(draining, func() bool { return !consumer.hasMessage() })
		cancel()
	}
	consumer.queue, consumer.isSubscribed, consumer.problem = nil, false, err
	consumer.state.Unlock()
	end()
	workers.Wait()
	return opened, err
}

func (consumer *Consumer) header() http.Header {
	return http.Header{"Cairn-Instance": {consumer.instance}}
}

// awaitPause returns when the session ends, or one heartbeat after it is both stale and open. Until then the
// reader can find a buffered replacement.
func (consumer *Consumer) awaitPause(session context.Context) {
	timer := time.NewTimer(heartbeat)
	defer timer.Stop()
	for wasStale := false; ; timer.Reset(heartbeat) {
		select {
		case <-session.Done():
			return
		case <-timer.C:
		}
		if wasStale {
			return
		}
		consumer.state.Lock()
		consumer.beat()
		wasStale = consumer.isStale && consumer.isSubscribed
		consumer.state.Unlock()
	}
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
		consumer.isSubscribed, consumer.isResume, consumer.problem = true, true, nil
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
		return session.Err() == nil && consumer.isSubscribed && acked > consumer.stored.messages && acked >= consumer.barrier
	}
	consumer.state.Lock()
	defer consumer.state.Unlock()
	for retries := 0; consumer.state.await(session, isDue) == nil; {
		acked := consumer.acked
		consumer.state.Unlock()
		err := consumer.client.post(ctx, path, consumer.header(), map[string]string{"cursor": acked.cursor}, &struct{}{})
		var problem *Problem
		if errors.As(err, &problem) && problem.Code == codeReplaced {
			consumer.state.Lock()
			consumer.end(err)
			return
		}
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
