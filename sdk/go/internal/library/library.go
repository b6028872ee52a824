// Package library is the interface between package cairn, which has no native code, and package native.
package library

// Handle is one channel, or a pin, in the C library. Calls on it must not overlap.
type Handle interface {
	// Poll switches to the live version and kill switches, and reports whether they may have changed.
	Poll(isProgress bool) bool
	Idle()
	IsAgentRunning() bool
	Signal(ok bool, reason string)
	Pinned() (Handle, error)
	// Session opens a session of the handle's current version.
	Session() (Session, error)
	// Close frees the handle, and reports an orderly exit or a crash. A pin reports neither.
	Close(isOrderly bool)
}

// Session answers the frames of docs/socket.md on one version. Calls on it must not overlap.
type Session interface {
	// Request returns the frames of the response, which are valid until the next call.
	Request(kind uint32, body []byte) []byte
	Clone() (Session, error)
	Close()
}
