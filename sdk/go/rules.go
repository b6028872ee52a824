// Package cairn reads game rules from the Cairn agent on the same machine, without native code.
//
// One connection carries binary batches of evaluations; parameters, data tables and files are cached in this
// process. The client follows new versions and reconnects after an agent restart automatically. Package native
// opens the same Rules inside this process instead. See docs/games.md.
package cairn

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Options select the agent, the channel and the scope.
type Options struct {
	// Address is http://127.0.0.1:PORT, unix:PATH or, on another machine, https://HOST:PORT. It
	// defaults to CAIRN_ADDR, then to http://127.0.0.1:7600.
	Address string
	// Channel is RULESET/NAME. It is optional if the agent serves only one channel.
	Channel string
	// Zone and Shard select parameter overrides. They default to the agent's own, which "@host" also selects.
	Zone, Shard *string
	// Token is the bearer token for a remote agent: see `cairn token`.
	Token string
	// TLS configures https connections.
	TLS *tls.Config
	// Content names the data tables and files blocks to keep in this process. Nil selects all of them, and
	// an empty slice none. Text and list parameters are always available.
	Content []string
}

// Somewhere returns a value for Zone or Shard; the empty name means none.
func Somewhere(name string) *string { return &name }

// ErrClosed is returned by calls on closed Rules.
var ErrClosed = errors.New("the rules are closed")

// How long to wait before the agent is tried again; it doubles up to the second.
const (
	retryFirst = 50 * time.Millisecond
	retryMax   = 2 * time.Second
)

// silenceMax is how long a reconnection may make no progress before it is abandoned.
const silenceMax = 10 * time.Second

// Rules are the live rules of one channel in one zone and shard. They are safe for concurrent use.
type Rules struct {
	options Options
	closing chan struct{}
	once    sync.Once
	// Distinguishes the signals of these Rules from those of other games.
	game string
	// Held while a signal is sent, so that signals arrive in order.
	signalling sync.Mutex
	// The activity since the last report; accessed atomically. Pins share it.
	activity *uint32
	// Pins share them too.
	requests *requests
	// Nil unless the rules evaluate in this process.
	local *local

	mutex sync.Mutex
	// What is live; never nil.
	version *Version
	// The connection to the agent; nil while there is none.
	link *link
	// Closed when there is another link, or none any more.
	linked chan struct{}
	// Closed when version is another one.
	changed chan struct{}
	// The failure that was signalled for version; nil if there is none.
	alarm *signal
}

func newRules(activity *uint32, requests *requests) *Rules {
	return &Rules{activity: activity, requests: requests, closing: make(chan struct{}), linked: make(chan struct{}), changed: make(chan struct{})}
}

// Open connects to the agent. It fails if the agent rejects the request or the context ends.
func Open(ctx context.Context, options Options) (*Rules, error) {
	if options.Address == "" {
		options.Address = os.Getenv("CAIRN_ADDR")
	}
	if options.Address == "" {
		options.Address = "http://127.0.0.1:7600"
	}
	rules := newRules(new(uint32), newRequests())
	rules.options = options
	var err error
	if rules.game, err = newGameID(); err != nil {
		return nil, err
	}
	first, err := dial(ctx, options, func() {})
	if err != nil {
		return nil, err
	}
	rules.version, rules.link = first.version, first
	first.report(first.version, activityActive, requestCounts{})
	go rules.follow(first)
	go rules.reportProgress()
	return rules, nil
}

// OpenWhenReady is like Open, but waits until ctx ends for an agent that is not listening yet or has no live
// version, so set a deadline. Errors that waiting cannot cure, such as a wrong token or channel, are not delayed.
func OpenWhenReady(ctx context.Context, options Options) (*Rules, error) {
	cause := errors.New("it does not answer")
	for retries := 0; ctx.Err() == nil; retries++ {
		rules, err := Open(ctx, options)
		if err != nil && ctx.Err() != nil {
			break
		}
		if !isTransient(err) {
			return rules, err
		}
		cause = err
		backOff(ctx, retries)
	}
	return nil, fmt.Errorf("the agent is not ready: %v: %w", cause, ctx.Err())
}

// isTransient reports whether waiting may cure an error of Open.
func isTransient(err error) bool {
	var network *net.OpError
	switch {
	case errors.As(err, new(*Problem)):
		return !isFinal(err)
	case errors.As(err, new(*net.AddrError)), errors.Is(err, syscall.EINVAL), errors.Is(err, os.ErrPermission):
		return false
	case errors.As(err, &network):
		// The other operations are TLS alerts.
		return network.Op == "dial" || network.Op == "read" || network.Op == "write"
	default:
		return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	}
}

// Finish closes the rules and reports an orderly exit. Call it where the game ends normally, and do not defer it.
// A later Close has no effect.
func (rules *Rules) Finish() { rules.end(true) }

// Close closes the rules. Requests in flight fail. A deferred Close also runs after an error, so health gates count
// a crash during a panic, or if the process ends within two seconds; the connection stays open that long. Call
// Finish first where the game ends normally.
func (rules *Rules) Close() error {
	rules.end(false)
	return nil
}

func (rules *Rules) end(isFinished bool) {
	rules.once.Do(func() {
		close(rules.closing)
		link, version := rules.current()
		switch {
		case rules.local != nil:
			rules.endLocally(isFinished, isPanicking())
		case link == nil:
		case isPanicking():
			link.reportLast(version, activityQuiet)
		case isFinished:
			link.reportLast(version, activityClosed)
		default:
			link.reportPromptly(version, activityQuiet)
			time.AfterFunc(survival, func() { link.reportLast(version, activityClosed) })
		}
	})
}

func (rules *Rules) isClosed() bool {
	select {
	case <-rules.closing:
		return true
	default:
		return false
	}
}

// Version returns an immutable snapshot of the live version. Call it once a frame: like Eval and Roll, it counts
// as progress, and a game without progress holds a staged rollout.
func (rules *Rules) Version() *Version {
	rules.progressed()
	_, version := rules.current()
	return version
}

func (rules *Rules) current() (*link, *Version) {
	rules.mutex.Lock()
	defer rules.mutex.Unlock()
	return rules.link, rules.version
}

// Changed returns a channel that is closed when the live version or a kill switch changes, and at every
// scheduled change of a parameter.
func (rules *Rules) Changed() <-chan struct{} {
	rules.mutex.Lock()
	defer rules.mutex.Unlock()
	return rules.changed
}

// Connected reports whether the agent is reachable. While it is not, Version is unchanged and Eval
// blocks. Rules from package native need no agent, so they report true until they are closed.
func (rules *Rules) Connected() bool {
	rules.mutex.Lock()
	defer rules.mutex.Unlock()
	return (rules.link != nil || rules.local != nil) && !rules.isClosed()
}

// Eval evaluates several contexts in one round trip, all on the same version. It returns one answer per
// context, in order. An invalid context gets an Err and does not affect the others. If it cannot even be encoded,
// as with an unknown field, Eval returns that error too, beside the answers.
//
// While the agent is unreachable, Eval blocks until ctx ends, so set a deadline. Rules from package native never block.
func (rules *Rules) Eval(ctx context.Context, contexts ...Context) ([]Answer, error) {
	for {
		var asked batch
		reply, err := rules.ask(ctx, waitForAgent, func(version *Version) (uint32, []byte, error) {
			asked = packBatch(version, contexts)
			rules.failed(ctx, asked, contexts)
			if asked.err != nil && len(asked.valid) == 0 {
				return 0, nil, asked.err
			}
			return kindEvaluate, asked.body, nil
		})
		if err != nil && err == asked.err {
			return asked.merge(nil), err
		} else if err != nil {
			return nil, err
		}
		answers, err := decodeAnswers(reply, asked)
		if err != nil {
			return nil, err
		}
		// Another version with other fields came in between: names are laid out anew.
		if reply.version == asked.version || !isOutdated(answers) {
			return asked.merge(answers), asked.err
		}
	}
}

// EvalInto evaluates one context, and overwrites answer. It returns the answer's Err too.
//
// It reuses the answer's slices, and updates the context's Misses in place, which the answer then shares. With rules
// from package native and a generated context, it therefore allocates nothing once it is warm.
func (rules *Rules) EvalInto(ctx context.Context, answer *Answer, one Context) error {
	var err error
	if rules.local != nil {
		err = rules.evalLocally(answer, one)
	} else {
		err = rules.evalRemotely(ctx, answer, one)
	}
	if err != nil {
		*answer = Answer{Version: answer.Version, Err: err, Fired: answer.Fired[:0], Off: answer.Off[:0], Outcomes: answer.Outcomes[:0]}
	}
	return err
}

func (rules *Rules) evalRemotely(ctx context.Context, answer *Answer, one Context) error {
	answers, err := rules.Eval(ctx, one)
	if err != nil {
		return err
	}
	*answer = answers[0]
	if given := missesOf(one); given != nil {
		answer.Misses = given.merge(answer.Misses)
	}
	return answer.Err
}

// patience decides whether a call waits for an agent that is unreachable.
type patience bool

const (
	waitForAgent patience = true
	failAtOnce   patience = false
)

// ask sends one frame and waits for its answer. A connection that breaks is no answer: what is asked changes
// nothing, so with waitForAgent it is asked again on the next one.
func (rules *Rules) ask(ctx context.Context, patience patience, frame func(*Version) (uint32, []byte, error)) (reply, error) {
	if rules.local != nil {
		return rules.askLocally(frame)
	}
	rules.progressed()
	for !rules.isClosed() {
		rules.mutex.Lock()
		link, version, linked := rules.link, rules.version, rules.linked
		rules.mutex.Unlock()
		if patience == failAtOnce && (link == nil || link.isSilentFor(flagWaitMax)) {
			return reply{}, ErrUnreachable
		}
		if link != nil {
			kind, body, err := frame(version)
			if err != nil {
				return reply{}, err
			}
			answer, err := link.ask(ctx, rules.closing, kind, body)
			if !errors.Is(err, errBroken) {
				return answer, err
			}
		}
		if link == nil {
			select {
			case <-linked:
			case <-rules.closing:
			case <-ctx.Done():
				return reply{}, ctx.Err()
			}
		}
	}
	return reply{}, ErrClosed
}

// follow reads what the agent says, and dials again when it is gone.
func (rules *Rules) follow(link *link) {
	for {
		link.read(func(version *Version) { rules.set(link, version) })
		rules.set(nil, nil)
		link.end()
		for pause, logged := retryFirst, ""; ; {
			select {
			case <-rules.closing:
				return
			case <-time.After(pause):
			}
			ctx, cancel := context.WithCancel(context.Background())
			silence := time.AfterFunc(silenceMax, cancel)
			next, err := dial(ctx, rules.options, func() { silence.Reset(silenceMax) })
			silence.Stop()
			cancel()
			if err == nil {
				link = next
				break
			}
			if err.Error() != logged && !rules.isClosed() {
				logged = err.Error()
				go rules.logFault(err)
			}
			// Evaluations wait for an agent that restarts, and a refused connection costs it nothing.
			if pause *= 2; errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist) {
				pause = retryFirst
			} else if pause > retryMax {
				pause = retryMax
			}
		}
		rules.set(link, link.version)
		go rules.repeatAlarm()
	}
}

// logFault writes to standard error, which may block.
func (rules *Rules) logFault(err error) {
	_, version := rules.current()
	logLine(fmt.Sprintf("cairn: %s: keeping %s and reconnecting: %v\n", version.Channel, version.Version, err))
}

func logLine(line string) {
	// With os.Stderr, a closed pipe would end the process by SIGPIPE.
	_, _ = syscall.Write(syscall.Stderr, []byte(line))
}

func (rules *Rules) set(link *link, version *Version) {
	rules.mutex.Lock()
	defer rules.mutex.Unlock()
	if rules.isClosed() {
		// Close ends the link that it knows, after its last report.
		if link != nil && link != rules.link {
			_ = link.conn.Close()
		}
		return
	}
	if rules.link != link {
		rules.link = link
		close(rules.linked)
		rules.linked = make(chan struct{})
	}
	if version == nil {
		return
	}
	before := rules.version
	rules.version = version
	version.keepNames(before)
	if before.Version != version.Version {
		rules.alarm = nil
	}
	if !before.isSame(version) {
		rules.announce()
	}
}

// announce closes the channel of Changed. The caller holds the mutex.
func (rules *Rules) announce() {
	close(rules.changed)
	rules.changed = make(chan struct{})
}
