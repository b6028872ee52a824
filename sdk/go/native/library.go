package native

// #cgo LDFLAGS: -lcairn
// #include <stdlib.h>
// #include <cairn.h>
//
// // Takes an integer, because cgo allocates to check a pointer to an opaque type.
// static cairn_text request(uintptr_t session, uint32_t kind, const uint8_t *body, size_t length) {
// 	return cairn_session_request((cairn_session *)session, kind, body, length);
// }
import "C"

import (
	"fmt"
	"runtime"
	"strings"
	"unsafe"

	"cairn.example/cairn/internal/library"
)

type handle struct{ pointer *C.cairn_rules }

type session struct{ pointer *C.cairn_session }

// failure is an error of the C library.
type failure struct {
	status  uint32
	message string
}

func (failure failure) Error() string { return failure.message }

func (failure failure) Is(target error) bool {
	return target == ErrNotLive && failure.status == C.CAIRN_NOT_LIVE
}

// check makes a call, and reads its error on the same thread.
func check(call func() uint32) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if status := call(); status != C.CAIRN_OK {
		return failure{status, C.GoString(C.cairn_error())}
	}
	return nil
}

func orHost(name *string) string {
	if name == nil {
		return C.CAIRN_HOST
	}
	return *name
}

func open(options Options) (library.Handle, error) {
	var texts [5]*C.char
	for at, text := range [...]string{options.Path, options.Channel, orHost(options.Zone), orHost(options.Shard), options.Fallback} {
		if strings.ContainsRune(text, 0) {
			return nil, fmt.Errorf("the option %q contains NUL", text)
		}
		texts[at] = C.CString(text)
		defer C.free(unsafe.Pointer(texts[at]))
	}
	var opened *C.cairn_rules
	err := check(func() uint32 { return C.cairn_open(texts[0], texts[1], texts[2], texts[3], texts[4], &opened) })
	return handle{opened}, err
}

// These calls fail only on a handle that is null or in use, which package cairn excludes.

func (rules handle) Poll(isProgress bool) bool {
	var changed C.bool
	if isProgress {
		C.cairn_update(rules.pointer, &changed)
	} else {
		C.cairn_poll(rules.pointer, &changed)
	}
	return bool(changed)
}

func (rules handle) Idle() { C.cairn_idle(rules.pointer) }

func (rules handle) IsAgentRunning() bool {
	var live C.cairn_version
	return C.cairn_live(rules.pointer, &live) == C.CAIRN_OK && live.agent == C.CAIRN_AGENT_RUNNING
}

func (rules handle) Signal(ok bool, reason string) {
	text := C.CString(strings.ReplaceAll(reason, "\x00", " "))
	defer C.free(unsafe.Pointer(text))
	C.cairn_signal(rules.pointer, C.bool(ok), text)
}

func (rules handle) Close(isOrderly bool) {
	if isOrderly {
		C.cairn_close(rules.pointer)
	} else {
		C.cairn_release(rules.pointer, true)
	}
}

func (rules handle) Pinned() (library.Handle, error) {
	var pin *C.cairn_rules
	err := check(func() uint32 { return C.cairn_open_pinned(rules.pointer, &pin) })
	return handle{pin}, err
}

func (rules handle) Session() (library.Session, error) {
	var opened *C.cairn_session
	err := check(func() uint32 { return C.cairn_session_open(rules.pointer, &opened) })
	return session{opened}, err
}

func (first session) Clone() (library.Session, error) {
	var clone *C.cairn_session
	err := check(func() uint32 { return C.cairn_session_clone(first.pointer, &clone) })
	return session{clone}, err
}

func (session session) Request(kind uint32, body []byte) []byte {
	var start *C.uint8_t
	if len(body) > 0 {
		start = (*C.uint8_t)(&body[0])
	}
	response := C.request(C.uintptr_t(uintptr(unsafe.Pointer(session.pointer))), C.uint32_t(kind), start, C.size_t(len(body)))
	return unsafe.Slice((*byte)(unsafe.Pointer(response.data)), response.length)
}

func (session session) Close() { C.cairn_session_close(session.pointer) }
