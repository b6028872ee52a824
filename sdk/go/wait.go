package cairn

import (
	"context"
	"sync"
	"time"
)

// monitor is a mutex with a condition variable. Unlike with sync.Cond, a context can end a wait.
type monitor struct {
	sync.Mutex
	changed chan struct{}
}

// notify wakes all waiters. The caller holds the lock.
func (monitor *monitor) notify() {
	if monitor.changed != nil {
		close(monitor.changed)
		monitor.changed = nil
	}
}

// await releases the lock until ready returns true or ctx ends. The caller holds the lock.
func (monitor *monitor) await(ctx context.Context, ready func() bool) error {
	for !ready() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if monitor.changed == nil {
			monitor.changed = make(chan struct{})
		}
		changed := monitor.changed
		monitor.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		monitor.Lock()
	}
	return nil
}

// backOff pauses before a retry, exponentially longer with each earlier retry, or until ctx ends.
func backOff(ctx context.Context, retries int) {
	pause := retryMax
	if retries < 8 && retryFirst<<retries < retryMax {
		pause = retryFirst << retries
	}
	// The clock supplies the jitter: math/rand would disturb a game that has seeded it.
	timer := time.NewTimer(pause - time.Duration(time.Now().UnixNano())%(pause/2))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
