package cairn

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"
)

// The game's activities; see docs/socket.md.
const (
	activityQuiet uint32 = iota
	activityActive
	activityIdle
	activityClosed
)

// progressPeriod is the time between two reports, and the longest that the last one may take.
const progressPeriod = 500 * time.Millisecond

// survival is how long a process must outlive Close for that to count as an orderly exit.
const survival = 2 * time.Second

// Idle declares that the game stops calling Version, Eval and Roll on purpose, as an empty server that
// hibernates does. Until the next such call, it does not count as hung. A web service uses Middleware instead.
func (rules *Rules) Idle() { atomic.StoreUint32(rules.activity, activityIdle) }

func (rules *Rules) progressed() {
	// A load does not make the cores contend.
	if atomic.LoadUint32(rules.activity) != activityActive {
		atomic.StoreUint32(rules.activity, activityActive)
	}
}

// reportProgress reports periodically until the rules are closed.
func (rules *Rules) reportProgress() {
	ticker := time.NewTicker(progressPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-rules.closing:
			return
		case <-ticker.C:
		}
		activity := atomic.LoadUint32(rules.activity)
		if activity == activityActive {
			atomic.CompareAndSwapUint32(rules.activity, activityActive, activityQuiet)
		}
		ofRequests, replaces, counts := rules.requests.take()
		if replaces {
			activity = ofRequests
		}
		if link, version := rules.current(); link != nil {
			link.report(version, activity, counts)
		}
	}
}

// report sends an activity, a version's reads and the requests.
func (link *link) report(version *Version, activity uint32, counts requestCounts) {
	link.writing <- struct{}{}
	defer link.unlock()
	// A periodic report after an orderly exit would turn it into a crash.
	if !link.isFinished {
		link.isFinished = activity == activityClosed
		for _, body := range version.takeNames() {
			link.write(context.Background(), kindNames, body)
		}
		link.write(context.Background(), kindProgress, counts.appendTo(version.reads.take(appendUint32(nil, activity), version.Version)))
	}
}

// reportPromptly reports with a time limit: an agent that does not read must not keep the game from exiting.
func (link *link) reportPromptly(version *Version, activity uint32) {
	defer time.AfterFunc(progressPeriod, func() { _ = link.conn.Close() }).Stop()
	link.report(version, activity, requestCounts{})
}

// reportLast reports and closes the connection.
func (link *link) reportLast(version *Version, activity uint32) {
	link.reportPromptly(version, activity)
	_ = link.conn.Close()
}

// isPanicking reports whether a panic is running the caller as a deferred call. Unlike recover, it does not stop
// the panic.
func isPanicking() bool {
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == "runtime.gopanic" {
			return true
		}
		if !more {
			return false
		}
	}
}
