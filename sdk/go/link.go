package cairn

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

// What frames are, see docs/socket.md.
const (
	protocol     = "cairn/1"
	kindEvaluate = 1
	kindRoll     = 2
	kindFailed   = 3
	kindProgress = 4
	kindResolve  = 5
	kindParam    = 8
	kindNames    = 9
	kindVersion  = 16
	kindAnswers  = 17
	kindRolled   = 18
	kindRefused  = 19
	kindPiece    = 20
	// Longest frame that is read.
	frameBytesMax = 256 << 20
	// The time that a write gets even if its deadline is closer.
	writeTimeMin = 50 * time.Millisecond
)

// hostScope as a zone or shard stands for the agent's.
const hostScope = "@host"

var errBroken = errors.New("the connection to the agent broke")

// Problem is an error returned by the agent.
type Problem struct {
	Title  string `json:"title"`
	Status int    `json:"status"`
	// Detail describes this occurrence, with its values.
	Detail string `json:"detail"`
	// Code is the machine-readable error code.
	Code string `json:"code"`
	// Hint suggests a fix.
	Hint string `json:"hint"`
	// Field is the request field that caused the error.
	Field string `json:"field"`
}

func (problem *Problem) Error() string {
	if problem.Hint == "" {
		return problem.Detail
	}
	return problem.Detail + "; " + problem.Hint
}

// reply is an answer, and the version that it is of.
type reply struct {
	kind    uint32
	body    []byte
	version *Version
	err     error
}

func newReply(kind uint32, body []byte, version *Version) reply {
	answer := reply{kind: kind, body: body, version: version}
	if kind == kindRefused {
		problem := &Problem{}
		if answer.err = json.Unmarshal(body, problem); answer.err == nil {
			answer.err = problem
		}
	}
	return answer
}

// link is one connection. Answers come in the order of the questions.
type link struct {
	conn    net.Conn
	reader  *bufio.Reader
	version *Version
	parts   parts

	// Held while a frame is written, so that frames and answers have one order. Unlike with a mutex, a
	// context can end the wait.
	writing chan struct{}
	// Whether an orderly exit was reported; guarded by writing.
	isFinished bool

	mutex   sync.Mutex
	waiting []chan reply
	// The time since which the first of waiting is the next to be answered.
	dueSince time.Time
	ended    bool
}

// dial connects and reads the first version. It calls progress for every piece of content.
func dial(ctx context.Context, options Options, progress func()) (*link, error) {
	conn, host, err := connect(ctx, options)
	if err != nil {
		return nil, err
	}
	link := &link{conn: conn, reader: bufio.NewReaderSize(conn, 64<<10), parts: parts{}, writing: make(chan struct{}, 1)}
	// A deadline of the context ends what a silent agent would not.
	stop := make(chan struct{})
	// The send waits for the goroutine, so that a later cancellation cannot close the connection.
	defer func() { stop <- struct{}{} }()
	go func() {
		select {
		case <-ctx.Done():
			_ = conn.Close()
			<-stop
		case <-stop:
		}
	}()
	if err = link.greet(options, host, progress); err != nil {
		_ = conn.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, err
	}
	return link, nil
}

func connect(ctx context.Context, options Options) (net.Conn, string, error) {
	if path := strings.TrimPrefix(options.Address, "unix:"); path != options.Address {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
		return conn, "localhost", err
	}
	parsed, err := url.Parse(options.Address)
	if err != nil || parsed.Host == "" {
		return nil, "", fmt.Errorf("%q is not an address: write http://127.0.0.1:PORT, https://HOST:PORT or unix:PATH", options.Address)
	}
	if parsed.Scheme == "https" {
		dialer := &tls.Dialer{Config: options.TLS}
		conn, err := dialer.DialContext(ctx, "tcp", parsed.Host)
		return conn, parsed.Host, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", parsed.Host)
	return conn, parsed.Host, err
}

// greet turns the request into a connection for frames, and reads the first version.
func (link *link) greet(options Options, host string, progress func()) error {
	query := url.Values{}
	if options.Channel != "" {
		query.Set("channel", options.Channel)
	}
	if options.Zone != nil && *options.Zone != hostScope {
		query.Set("zone", *options.Zone)
	}
	if options.Shard != nil && *options.Shard != hostScope {
		query.Set("shard", *options.Shard)
	}
	request, err := http.NewRequest(http.MethodGet, "http://"+host+"/v1/socket?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	request.Header.Set("Connection", "Upgrade")
	request.Header.Set("Upgrade", protocol)
	identify(request.Header)
	request.Header.Set("Cairn-Schedules", "1")
	request.Header.Set("Cairn-Content", "*")
	if options.Content != nil {
		request.Header.Set("Cairn-Content", strings.Join(options.Content, ","))
	}
	if options.Token != "" {
		request.Header.Set("Authorization", "Bearer "+options.Token)
	}
	if err = request.Write(link.conn); err != nil {
		return err
	}
	response, err := http.ReadResponse(link.reader, request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		return problemOf(response)
	}
	kind, body, err := link.next(progress)
	if err != nil {
		return err
	}
	if kind != kindVersion {
		return fmt.Errorf("the agent begins with a frame of kind %d", kind)
	}
	return link.load(body)
}

// load reads a version frame. It reports a failure to the agent, so that its gates count it.
func (link *link) load(body []byte) (err error) {
	defer func() {
		// The game could not recover from a panic on the goroutine that follows the agent.
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the agent's version cannot be read: %v", cause)
		}
		if err != nil {
			ctx, cancel := context.WithTimeout(context.Background(), silenceMax)
			defer cancel()
			link.reportErrors(ctx, 1, "", "cannot load this version: "+err.Error())
		}
	}()
	link.version, err = decodeVersion(body, link.parts)
	return err
}

// problemOf reads an error response.
func problemOf(response *http.Response) *Problem {
	defer response.Body.Close()
	problem := &Problem{Status: response.StatusCode, Detail: "the agent responded with " + response.Status}
	// An answer of something else than an agent has no more to say.
	_ = json.NewDecoder(response.Body).Decode(problem)
	return problem
}

// next stores pieces of content, and returns the first frame of another kind.
func (link *link) next(progress func()) (uint32, []byte, error) {
	for {
		kind, body, err := link.frame()
		if err != nil || kind != kindPiece {
			return kind, body, err
		}
		if err = link.parts.add(body); err != nil {
			return 0, nil, err
		}
		progress()
	}
}

func (link *link) frame() (uint32, []byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(link.reader, head[:]); err != nil {
		return 0, nil, err
	}
	length := binary.LittleEndian.Uint32(head[:4])
	if length > frameBytesMax {
		return 0, nil, fmt.Errorf("the agent announces a frame of %d bytes, limit %d", length, frameBytesMax)
	}
	body := make([]byte, length)
	_, err := io.ReadFull(link.reader, body)
	return binary.LittleEndian.Uint32(head[4:]), body, err
}

// read hands out answers and versions until the connection ends.
func (link *link) read(tell func(*Version)) {
	for {
		kind, body, err := link.next(func() {})
		if err != nil {
			return
		}
		if kind == kindVersion {
			if link.load(body) != nil {
				return
			}
			tell(link.version)
			continue
		}
		answer := newReply(kind, body, link.version)
		link.mutex.Lock()
		if len(link.waiting) == 0 {
			link.mutex.Unlock()
			return
		}
		first := link.waiting[0]
		link.waiting, link.dueSince = link.waiting[1:], time.Now()
		link.mutex.Unlock()
		first <- answer
	}
}

// ask sends a frame and waits for its answer, or until closing is closed.
func (link *link) ask(ctx context.Context, closing <-chan struct{}, kind uint32, body []byte) (reply, error) {
	answer := make(chan reply, 1)
	if err := link.lock(ctx); err != nil {
		return reply{}, err
	}
	link.mutex.Lock()
	ended := link.ended
	if len(link.waiting) == 0 {
		link.dueSince = time.Now()
	}
	if !ended {
		link.waiting = append(link.waiting, answer)
	}
	link.mutex.Unlock()
	if ended {
		link.unlock()
		return reply{}, errBroken
	}
	link.write(ctx, kind, body)
	link.unlock()
	select {
	case got := <-answer:
		return got, got.err
	case <-closing:
		return reply{}, ErrClosed
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
}

// isSilentFor reports whether the agent has owed its next answer for this long.
func (link *link) isSilentFor(duration time.Duration) bool {
	link.mutex.Lock()
	defer link.mutex.Unlock()
	return len(link.waiting) > 0 && time.Since(link.dueSince) >= duration
}

// lock takes link.writing, unless ctx ends first.
func (link *link) lock(ctx context.Context) error {
	select {
	case link.writing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	// A write after its deadline would end the connection, which the agent takes for a crash.
	err := ctx.Err()
	if err != nil {
		link.unlock()
	}
	return err
}

func (link *link) unlock() { <-link.writing }

// write sends a frame. The caller holds link.writing.
func (link *link) write(ctx context.Context, kind uint32, body []byte) {
	frame := append(appendUint32(appendUint32(make([]byte, 0, 8+len(body)), uint32(len(body))), kind), body...)
	deadline, isLimited := ctx.Deadline()
	if earliest := time.Now().Add(writeTimeMin); isLimited && deadline.Before(earliest) {
		deadline = earliest
	}
	_ = link.conn.SetWriteDeadline(deadline)
	// Half a frame is the end of the connection.
	if _, err := link.conn.Write(frame); err != nil {
		_ = link.conn.Close()
	}
}

// end tells everybody who waits that no answer comes.
func (link *link) end() {
	_ = link.conn.Close()
	link.mutex.Lock()
	defer link.mutex.Unlock()
	link.ended = true
	for _, waiting := range link.waiting {
		waiting <- reply{err: errBroken}
	}
	link.waiting = nil
}
