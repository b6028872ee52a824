package cairn

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"cairn.example/cairn/internal/library"
)

// pollPeriod is the time between two polls of the C library, as in a game with 100 frames a second.
const pollPeriod = 10 * time.Millisecond

// follower keeps in-process Rules and their pins up to date, with one goroutine.
type follower struct {
	content  []string
	activity *uint32
	requests *requests

	// Held during every call on a handle. Evaluations never take it.
	mutex   sync.Mutex
	members map[*Rules]struct{}
	// By the identity of their version, so that the pins of a version share one.
	engines map[string]*engine
	// The last activity of the frames other than quiet, and that of the requests, if it replaces theirs.
	ofFrames, ofRequests uint32
	isReplaced           bool
}

// local is the state of Rules that evaluate in this process.
type local struct {
	follower *follower
	isPin    bool
	// The current *engine.
	engine atomic.Value

	// These are guarded by the follower's mutex.
	handle   library.Handle
	identity string
	// The error that keeps the handle's version from being loaded; empty if there is none.
	fault string
}

// Attach is used by package native, which opens rules in this process.
func Attach(handle library.Handle, content []string) (*Rules, error) {
	activity := activityActive
	follower := &follower{content: content, activity: &activity, requests: newRequests(), members: map[*Rules]struct{}{}, engines: map[string]*engine{}}
	rules, err := follower.add(handle, nil)
	if err == nil {
		go follower.run()
	}
	return rules, err
}

// Pinned opens rules for one match, which stay on the current version through releases and rollbacks. They follow
// kill switches. Close them when the match ends; that reports no exit. Only rules from package native can be pinned.
func (rules *Rules) Pinned() (*Rules, error) {
	if rules.local == nil {
		return nil, errors.New("the agent evaluates only the live version: open the rules with package native to pin one")
	}
	follower := rules.local.follower
	follower.mutex.Lock()
	defer follower.mutex.Unlock()
	if _, isOpen := follower.members[rules]; !isOpen {
		return nil, ErrClosed
	}
	handle, err := rules.local.handle.Pinned()
	if err != nil {
		return nil, err
	}
	return follower.add(handle, rules.local.current())
}

// AgentIsRunning reports whether releases and kill switches can arrive. On the socket it equals Connected. In
// process, it notices a stopped agent after 15 s, while evaluations continue.
func (rules *Rules) AgentIsRunning() bool {
	if rules.local == nil {
		return rules.Connected()
	}
	follower := rules.local.follower
	follower.mutex.Lock()
	defer follower.mutex.Unlock()
	_, isOpen := follower.members[rules]
	return isOpen && rules.local.handle.IsAgentRunning()
}

// add takes over a handle. For a pin, parent is the engine of the rules that are pinned.
func (follower *follower) add(handle library.Handle, parent *engine) (*Rules, error) {
	rules := newRules(follower.activity, follower.requests)
	rules.local = &local{follower: follower, isPin: parent != nil, handle: handle}
	if err := follower.load(rules, parent); err != nil {
		handle.Close(false)
		return nil, err
	}
	follower.members[rules] = struct{}{}
	return rules, nil
}

// run polls until the rules and all their pins are closed.
func (follower *follower) run() {
	ticker := time.NewTicker(pollPeriod)
	defer ticker.Stop()
	for count := 1; follower.poll(count%int(progressPeriod/pollPeriod) == 0); count++ {
		<-ticker.C
	}
}

// poll passes on the game's activity, and loads what has changed. It returns false once no member is left.
func (follower *follower) poll(isReportDue bool) bool {
	follower.mutex.Lock()
	defer follower.mutex.Unlock()
	activity, counts := follower.takeActivity(isReportDue)
	for rules := range follower.members {
		local := rules.local
		if local.handle.Poll(activity == activityActive) || isReportDue && local.fault != "" {
			follower.reload(rules)
		}
		if activity == activityIdle {
			local.handle.Idle()
		}
	}
	if isReportDue {
		for _, engine := range follower.engines {
			engine.reportCounts(counts)
			counts = requestCounts{}
		}
	}
	return len(follower.members) > 0
}

// takeActivity returns the activity to pass on. The C library keeps an idle state until the next progress.
func (follower *follower) takeActivity(isReportDue bool) (uint32, requestCounts) {
	activity := atomic.SwapUint32(follower.activity, activityQuiet)
	if activity != activityQuiet {
		follower.ofFrames = activity
	}
	if !isReportDue {
		if follower.isReplaced {
			activity = activityQuiet
		}
		return activity, requestCounts{}
	}
	ofRequests, replaces, counts := follower.requests.take()
	wasStalling := follower.isReplaced && follower.ofRequests == activityQuiet
	follower.ofRequests, follower.isReplaced = ofRequests, replaces
	switch {
	case replaces && ofRequests == activityQuiet && !wasStalling:
		activity = activityActive
	case replaces:
		activity = ofRequests
	case wasStalling:
		activity = follower.ofFrames
	}
	return activity, counts
}

// reload keeps the current version if the handle's cannot be loaded. The C library still applies kill switches to it.
func (follower *follower) reload(rules *Rules) {
	local, current := rules.local, rules.local.current()
	logged := local.fault
	local.fault = ""
	if err := follower.load(rules, current); err != nil {
		local.fault = "cannot load the live version: " + err.Error()
		current.report(kindFailed, failures(1, "", local.fault))
		if local.fault != logged {
			go logLine(fmt.Sprintf("cairn: %s: %s; keeping %s\n", current.version.Channel, local.fault, current.version.Version))
		}
	}
}

// load switches rules to their handle's version. It shares the content of an earlier engine, which may be nil.
func (follower *follower) load(rules *Rules, earlier *engine) error {
	local := rules.local
	session, err := local.handle.Session()
	if err != nil {
		return err
	}
	identity := string(session.Request(kindIdentify, nil))
	next := follower.engines[identity]
	if next != nil {
		session.Close()
	} else {
		var known parts
		if earlier != nil {
			known = earlier.parts
		}
		if next, err = newEngine(session, follower.content, known); err != nil {
			session.Close()
			return err
		}
		if earlier != nil {
			next.version.keepNames(earlier.version)
		}
		follower.engines[identity] = next
	}
	next.users++
	before := local.identity
	local.identity = identity
	local.engine.Store(next)
	if identity != before {
		rules.mutex.Lock()
		rules.version = next.version
		rules.announce()
		rules.mutex.Unlock()
	}
	follower.release(before)
	return nil
}

func (follower *follower) release(identity string) {
	if engine := follower.engines[identity]; engine != nil {
		if engine.users--; engine.users == 0 {
			delete(follower.engines, identity)
			engine.reportCounts(requestCounts{})
			engine.retire()
		}
	}
}

func (local *local) current() *engine { return local.engine.Load().(*engine) }

// take returns a worker of the current engine. Put it back after use.
func (rules *Rules) take() (*engine, *worker, error) {
	rules.progressed()
	for !rules.isClosed() {
		engine := rules.local.current()
		if worker, err := engine.take(); worker != nil || err != nil {
			return engine, worker, err
		}
	}
	return nil, nil, ErrClosed
}

// askLocally is ask in this process.
func (rules *Rules) askLocally(frame func(*Version) (uint32, []byte, error)) (reply, error) {
	engine, worker, err := rules.take()
	if err != nil {
		return reply{}, err
	}
	defer engine.put(worker)
	kind, request, err := frame(engine.version)
	if err != nil {
		return reply{}, err
	}
	answer := engine.ask(worker, kind, request)
	answer.body = append([]byte(nil), answer.body...)
	return answer, answer.err
}

// evalLocally is EvalInto in this process.
func (rules *Rules) evalLocally(answer *Answer, one Context) error {
	engine, worker, err := rules.take()
	if err != nil {
		return err
	}
	defer engine.put(worker)
	request, seed, err := pack(worker.request[:0], engine.version, 0, one)
	if err != nil {
		engine.report(kindFailed, failures(1, triggerOf(one), err.Error()))
		return err
	}
	worker.request = request
	return decodeInto(answer, engine.ask(worker, kindEvaluate, request), seed, missesOf(one), worker.items)
}

func (rules *Rules) signalLocally(ok bool, reason string) error {
	follower := rules.local.follower
	follower.mutex.Lock()
	defer follower.mutex.Unlock()
	if _, isOpen := follower.members[rules]; !isOpen {
		return ErrClosed
	}
	rules.local.handle.Signal(ok, reason)
	return nil
}

// endLocally frees the rules, and reports their end like that of a connection.
func (rules *Rules) endLocally(isFinished, isPanic bool) {
	local, follower := rules.local, rules.local.follower
	follower.mutex.Lock()
	defer follower.mutex.Unlock()
	delete(follower.members, rules)
	if !local.isPin {
		_, _, counts := follower.requests.take()
		local.current().reportCounts(counts)
	}
	follower.release(local.identity)
	switch {
	case local.isPin:
		local.handle.Close(true)
	case isPanic || isFinished:
		local.handle.Close(!isPanic)
	default:
		time.AfterFunc(survival, func() { local.handle.Close(true) })
	}
}
