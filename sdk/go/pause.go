package cairn

import "time"

const (
	heartbeat = 250 * time.Millisecond
	// A longer interval than pauseMin between two heartbeats is a pause.
	pauseMin = 2 * time.Second
	// After strictCount pauses without progress, each further one doubles the threshold. Otherwise a process
	// that is paused during every reconnection would never receive an event.
	strictCount = 2
)

// pauseDetector detects that the process was frozen.
type pauseDetector struct {
	lastBeat time.Time
	// Pauses since the last progress.
	count int
}

// beat records a heartbeat, and reports whether a pause preceded it. It compares wall-clock times, because the
// monotonic clock stops while a host is suspended. A clock step only costs a reconnection.
func (detector *pauseDetector) beat(now time.Time) bool {
	threshold, interval := pauseMin, now.Round(0).Sub(detector.lastBeat)
	if detector.count > strictCount {
		threshold <<= detector.count - strictCount
	}
	detector.lastBeat = now
	isPause := interval > threshold || interval < -threshold
	if isPause {
		detector.count++
	}
	return isPause
}

// progress records that the game has taken an event, or has none to take.
func (detector *pauseDetector) progress() {
	detector.count = 0
}
