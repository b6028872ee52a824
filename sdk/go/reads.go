package cairn

import (
	"sync"
	"sync/atomic"
)

// The kinds of reads, in the order of a progress frame.
const (
	readParam = iota
	readTable
	readFile
	readKinds
)

// reads counts one version's lookups by name, for the error gate.
type reads struct {
	succeeded [readKinds]uint32

	mutex  sync.Mutex
	failed [readKinds]uint32
	// The start of the last missing name. A copy keeps the caller's string off the heap.
	missing       [128]byte
	missingLength int
}

// count counts a lookup, and returns found.
func (reads *reads) count(kind int, name string, found bool) bool {
	switch {
	case reads == nil:
	case found:
		atomic.AddUint32(&reads.succeeded[kind], 1)
	default:
		reads.mutex.Lock()
		reads.failed[kind]++
		reads.missingLength = copy(reads.missing[:], name)
		reads.mutex.Unlock()
	}
	return found
}

// take appends the counts to a progress frame, and resets them.
func (reads *reads) take(body []byte, version string) []byte {
	reads.mutex.Lock()
	defer reads.mutex.Unlock()
	message := ""
	for kind, failed := range reads.failed {
		body = appendUint32(appendUint32(body, atomic.SwapUint32(&reads.succeeded[kind], 0)), failed)
		if failed > 0 {
			message = "this version has no `" + string(reads.missing[:reads.missingLength]) + "`"
		}
		reads.failed[kind] = 0
	}
	return appendText(appendText(body, version), message)
}
