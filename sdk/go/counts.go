package cairn

import (
	"math"
	"time"
)

// The counters of requests, in the order of a progress frame; see docs/socket.md.
const (
	countBegun = iota
	countFinished
	countFailed
	countLongLived
	countWatched
	countAbandoned
	countFirstBucket
)

// buckets is the number of counters for durations. Bucket k ends at 2^(k/2) ms, and the last has no end.
const buckets = 32

type requestCounts [countFirstBucket + buckets]uint32

// bucketOf returns the counter of a request that took this long.
func bucketOf(duration time.Duration) int {
	if duration <= time.Millisecond {
		return countFirstBucket
	}
	bucket := math.Ceil(2 * math.Log2(float64(duration)/float64(time.Millisecond)))
	return countFirstBucket + int(math.Min(bucket, buckets-1))
}

// appendTo completes a progress frame. It omits the zeros at the end.
func (counts requestCounts) appendTo(body []byte) []byte {
	end := len(counts)
	for end > 0 && counts[end-1] == 0 {
		end--
	}
	for _, count := range counts[:end] {
		body = appendUint32(body, count)
	}
	return body
}
