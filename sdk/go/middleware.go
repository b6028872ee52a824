package cairn

import (
	"context"
	"net/http"
	"strings"
)

type requestKey struct{}

// RequestOf returns the request that Middleware has put into a handler's context, or nil.
func RequestOf(ctx context.Context) *Request {
	request, _ := ctx.Value(requestKey{}).(*Request)
	return request
}

// Middleware counts each request of next, and declares a web service: see ServeRequests.
//
// A status of 500 and up is a failure, also after the headers. So is a panic, which passes through, except for
// http.ErrAbortHandler after the client has left. A request is long-lived if it hijacks its connection, as a websocket
// does, if its response is a text/event-stream, or if it accepts nothing else and its handler has begun to set headers.
func (rules *Rules) Middleware(next http.Handler) http.Handler {
	rules.requests.mutex.Lock()
	rules.requests.optIn()
	rules.requests.mutex.Unlock()
	return http.HandlerFunc(func(response http.ResponseWriter, incoming *http.Request) {
		writer, hasReturned := &recorder{ResponseWriter: response, ctx: incoming.Context()}, false
		writer.isStreamExpected = isEventStream(incoming.Header["Accept"])
		passed := incoming.WithContext(context.WithValue(writer.ctx, requestKey{}, &writer.request))
		rules.requests.begin(&writer.request)
		defer func() {
			writer.beginResponse()
			// The server deletes only the uploads of its own request, of which the handler got a copy.
			if form := passed.MultipartForm; form != nil && form != incoming.MultipartForm {
				_ = form.RemoveAll()
			}
			if hasReturned || !writer.hasClientLeft() {
				writer.request.end(hasReturned)
				return
			}
			// Only recover tells the cause. The stack that the server logs still includes the handler's.
			cause := recover()
			writer.request.end(cause == http.ErrAbortHandler)
			if cause != nil {
				panic(cause)
			}
		}()
		next.ServeHTTP(writer.withInterfaces(), passed)
		hasReturned = true
	})
}

// MiddlewareExcept returns a Middleware that does not count requests for exactly these paths. Exclude health checks:
// they succeed on any version, so they would dilute failures and hide a hang.
func (rules *Rules) MiddlewareExcept(paths ...string) func(http.Handler) http.Handler {
	isExcluded := map[string]bool{}
	for _, path := range paths {
		isExcluded[path] = true
	}
	return func(next http.Handler) http.Handler {
		counted := rules.Middleware(next)
		return http.HandlerFunc(func(response http.ResponseWriter, incoming *http.Request) {
			if isExcluded[incoming.URL.Path] {
				next.ServeHTTP(response, incoming)
			} else {
				counted.ServeHTTP(response, incoming)
			}
		})
	}
}

// isEventStream reports whether the values of a header name text/event-stream, and no other media type.
func isEventStream(values []string) bool {
	if len(values) != 1 {
		return false
	}
	mediaType, parameters, _ := strings.Cut(values[0], ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream") && !strings.Contains(parameters, ",")
}
