package cairn

import (
	"encoding/binary"
	"errors"
	"strings"
	"sync"

	"cairn.example/cairn/internal/library"
)

// The requests that only a session answers; see docs/socket.md.
const (
	kindDescribe = 6
	kindIdentify = 7
)

var errInternal = errors.New("internal error in the C library; see standard error")

// engine evaluates one Version in this process, with a session for each concurrent caller.
type engine struct {
	version *Version
	parts   parts
	// The number of Rules that it serves; guarded by their follower's mutex.
	users int

	mutex sync.Mutex
	// Only cloned and used for reports, under the mutex. It is nil once the engine is retired.
	first library.Session
	free  []*worker
}

// worker is a session and its buffers.
type worker struct {
	session library.Session
	request []byte
	items   items
}

// newEngine loads a session's version. It shares the parts of content that are known already.
func newEngine(session library.Session, content []string, known parts) (*engine, error) {
	request, loaded := "*", parts{}
	if content != nil {
		request = strings.Join(content, ",")
	}
	digests := make([]string, 0, len(known))
	for digest, part := range known {
		digests, loaded[digest] = append(digests, digest), part
	}
	frames := session.Request(kindDescribe, []byte(request+"\n"+strings.Join(digests, ",")))
	for {
		kind, body, rest := splitFrame(frames)
		switch kind {
		case kindPiece:
			if err := loaded.add(body); err != nil {
				return nil, err
			}
			frames = rest
		case kindVersion:
			version, err := decodeVersion(body, loaded)
			return &engine{version: version, parts: loaded, first: session}, err
		default:
			return nil, errInternal
		}
	}
}

// splitFrame returns the kind 0 if there is no frame.
func splitFrame(frames []byte) (kind uint32, body, rest []byte) {
	if len(frames) < 8 {
		return 0, nil, nil
	}
	end := 8 + int(binary.LittleEndian.Uint32(frames))
	return binary.LittleEndian.Uint32(frames[4:]), frames[8:end], frames[end:]
}

// take returns nil, and no error, if the engine is retired.
func (engine *engine) take() (*worker, error) {
	engine.mutex.Lock()
	defer engine.mutex.Unlock()
	if last := len(engine.free) - 1; last >= 0 {
		taken := engine.free[last]
		engine.free = engine.free[:last]
		return taken, nil
	}
	if engine.first == nil {
		return nil, nil
	}
	session, err := engine.first.Clone()
	if err != nil {
		return nil, err
	}
	return &worker{session: session, items: items{}}, nil
}

func (engine *engine) put(used *worker) {
	engine.mutex.Lock()
	defer engine.mutex.Unlock()
	if engine.first == nil {
		used.session.Close()
	} else {
		engine.free = append(engine.free, used)
	}
}

// ask returns a reply whose body is valid until the worker's next request.
func (engine *engine) ask(worker *worker, kind uint32, request []byte) reply {
	kind, body, _ := splitFrame(worker.session.Request(kind, request))
	if kind == 0 {
		return reply{err: errInternal}
	}
	return newReply(kind, body, engine.version)
}

// report sends a frame that has no response.
func (engine *engine) report(kind uint32, body []byte) {
	engine.mutex.Lock()
	defer engine.mutex.Unlock()
	if engine.first != nil {
		engine.first.Request(kind, body)
	}
}

func (engine *engine) reportCounts(counts requestCounts) {
	for _, body := range engine.version.takeNames() {
		engine.report(kindNames, body)
	}
	engine.report(kindProgress, counts.appendTo(engine.version.reads.take(appendUint32(nil, activityQuiet), engine.version.Version)))
}

// retire frees the sessions. Those in use are freed when they are put back.
func (engine *engine) retire() {
	engine.mutex.Lock()
	first, free := engine.first, engine.free
	engine.first, engine.free = nil, nil
	engine.mutex.Unlock()
	first.Close()
	for _, worker := range free {
		worker.session.Close()
	}
}
