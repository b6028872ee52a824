package cairn

import (
	"sync"
	"time"
)

// overdueAfter is the default of ServiceOptions.Timeout.
const overdueAfter = 10 * time.Second

// hungAfter is the time without progress after which an agent takes a game for hung.
const hungAfter = 10 * time.Second

// ServiceOptions configure the request scope.
type ServiceOptions struct {
	// Timeout is the time after which an open request is overdue, and has failed. It defaults to 10 s.
	Timeout time.Duration
	// HasFrames keeps the game's other progress observed, in a process that also has a frame loop.
	HasFrames bool
}

// ServeRequests declares a web service, which is judged by its requests instead of its calls on the rules, and is idle
// while none is open. Middleware and Serve do that with the defaults, unless this was called.
func (rules *Rules) ServeRequests(options ServiceOptions) {
	if options.Timeout <= 0 {
		options.Timeout = overdueAfter
	}
	rules.requests.mutex.Lock()
	defer rules.requests.mutex.Unlock()
	rules.requests.options = options
}

// Serve runs a handler as one request, for servers other than net/http. An error or a panic is a failure, unless the
// handler calls SetOK.
func (rules *Rules) Serve(handler func(*Request) error) (err error) {
	request, hasReturned := &Request{}, false
	rules.requests.begin(request)
	defer func() { request.end(hasReturned && err == nil) }()
	err = handler(request)
	hasReturned = true
	return err
}

// Request is one request of a web service. Its methods are safe for concurrent use, and do nothing on nil.
type Request struct {
	all   *requests
	began time.Time

	// These are guarded by the mutex of all.
	status          int
	isOK, hasResult bool
	isLongLived     bool
	// It is watched if the service can tell whether the client has left.
	isWatched, hasClientLeft bool
	// It was overdue, and is counted.
	hasFailed bool
}

func (request *Request) change(apply func()) {
	if request != nil {
		request.all.mutex.Lock()
		defer request.all.mutex.Unlock()
		apply()
	}
}

// SetOK sets the result, whatever the status. An overdue request has failed all the same.
func (request *Request) SetOK(ok bool) {
	request.change(func() { request.isOK, request.hasResult = ok, true })
}

// SetStatus records the HTTP status of the response. Middleware does that by itself.
func (request *Request) SetStatus(status int) { request.change(func() { request.status = status }) }

// SetClientLeft records whether the client left before any response. Call it for every request if the server can tell,
// because only such requests are compared with the baseline's. Middleware does that by itself.
func (request *Request) SetClientLeft(hasLeft bool) {
	request.change(func() { request.isWatched, request.hasClientLeft = true, hasLeft })
}

// SetLongLived declares a long poll or a stream, which is never overdue.
func (request *Request) SetLongLived() { request.change(func() { request.isLongLived = true }) }

func (request *Request) end(isOK bool) {
	all, age := request.all, time.Since(request.began)
	all.mutex.Lock()
	defer all.mutex.Unlock()
	delete(all.open, request)
	if request.hasFailed {
		return
	}
	if isOK = isOK && request.status < 500; request.hasResult {
		isOK = request.isOK
	}
	isInTime := request.isLongLived || age < all.options.Timeout
	all.hasProgressed = all.hasProgressed || isInTime
	hasFinished := isOK && isInTime
	if hasFinished {
		all.counts[countFinished]++
	} else {
		all.counts[countFailed]++
	}
	if request.isLongLived {
		all.counts[countLongLived]++
		return
	}
	all.counts[bucketOf(age)]++
	if request.isWatched {
		all.counts[countWatched]++
	}
	if request.hasClientLeft && hasFinished {
		all.counts[countAbandoned]++
	}
}

// requests are those of one Rules and its pins.
type requests struct {
	mutex sync.Mutex
	// The timeout is 0 until the game opts in.
	options ServiceOptions
	open    map[*Request]struct{}
	// These cover the time since the last report.
	counts        requestCounts
	hasProgressed bool
}

func newRequests() *requests { return &requests{open: map[*Request]struct{}{}} }

// optIn applies the defaults, unless the game has options. The caller holds the mutex.
func (all *requests) optIn() {
	if all.options.Timeout == 0 {
		all.options.Timeout = overdueAfter
	}
}

func (all *requests) begin(request *Request) {
	request.all, request.began = all, time.Now()
	all.mutex.Lock()
	defer all.mutex.Unlock()
	all.optIn()
	all.open[request] = struct{}{}
	all.counts[countBegun]++
}

// take returns the activity to report, whether it replaces that of the frames, and the counts.
func (all *requests) take() (activity uint32, replaces bool, counts requestCounts) {
	all.mutex.Lock()
	defer all.mutex.Unlock()
	now, timeout, isStalling := time.Now(), all.options.Timeout, false
	for request := range all.open {
		if request.isLongLived {
			continue
		}
		age := now.Sub(request.began)
		if age >= timeout && !request.hasFailed {
			request.hasFailed = true
			all.counts[countFailed]++
			all.counts[bucketOf(age)]++
		}
		// The agent's patience then ends just as the request is overdue.
		isStalling = isStalling || age+hungAfter >= timeout
	}
	switch {
	case all.hasProgressed:
		activity = activityActive
	case isStalling:
		activity = activityQuiet
	default:
		activity = activityIdle
	}
	counts, all.counts, all.hasProgressed = all.counts, requestCounts{}, false
	return activity, timeout != 0 && (!all.options.HasFrames || activity == activityQuiet), counts
}
