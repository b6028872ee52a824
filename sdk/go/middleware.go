package cairn

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
)

type requestKey struct{}

// RequestOf returns the request that Middleware has put into a handler's context, or nil.
func RequestOf(ctx context.Context) *Request {
	request, _ := ctx.Value(requestKey{}).(*Request)
	return request
}

// Middleware counts each request of next, and declares a web service: see ServeRequests. A panic passes through, and
// is a failure, as is a status of 500 and up. A request that hijacks its connection is long-lived.
func (rules *Rules) Middleware(next http.Handler) http.Handler {
	rules.requests.mutex.Lock()
	rules.requests.optIn()
	rules.requests.mutex.Unlock()
	return http.HandlerFunc(func(response http.ResponseWriter, incoming *http.Request) {
		writer, hasReturned := &recorder{ResponseWriter: response}, false
		rules.requests.begin(&writer.request)
		defer func() { writer.request.end(hasReturned) }()
		ctx := context.WithValue(incoming.Context(), requestKey{}, &writer.request)
		next.ServeHTTP(writer.withInterfaces(), incoming.WithContext(ctx))
		hasReturned = true
	})
}

// recorder notes the status of a response.
type recorder struct {
	http.ResponseWriter
	request Request
}

func (writer *recorder) WriteHeader(status int) {
	if status >= http.StatusInternalServerError {
		writer.request.SetStatus(status)
	}
	writer.ResponseWriter.WriteHeader(status)
}

// ReadFrom keeps the server's sendfile.
func (writer *recorder) ReadFrom(source io.Reader) (int64, error) {
	return io.Copy(writer.ResponseWriter, source)
}

// Unwrap serves http.ResponseController.
func (writer *recorder) Unwrap() http.ResponseWriter { return writer.ResponseWriter }

// CloseNotify serves routers that assume the deprecated http.CloseNotifier.
func (writer *recorder) CloseNotify() <-chan bool {
	if notifier, ok := writer.ResponseWriter.(interface{ CloseNotify() <-chan bool }); ok {
		return notifier.CloseNotify()
	}
	return nil
}

// hijackerOf looks through other middleware, as http.ResponseController does. It returns nil if there is no Hijacker.
func hijackerOf(writer http.ResponseWriter) http.Hijacker {
	switch writer := writer.(type) {
	case http.Hijacker:
		return writer
	case interface{ Unwrap() http.ResponseWriter }:
		return hijackerOf(writer.Unwrap())
	default:
		return nil
	}
}

// withInterfaces returns a writer that is a Flusher or a Hijacker exactly if the server's is.
func (writer *recorder) withInterfaces() http.ResponseWriter {
	_, canFlush := writer.ResponseWriter.(http.Flusher)
	canHijack := hijackerOf(writer.ResponseWriter) != nil
	switch {
	case canFlush && canHijack:
		return flushingHijacker{hijacker{writer}}
	case canFlush:
		return flusher{writer}
	case canHijack:
		return hijacker{writer}
	default:
		return writer
	}
}

type (
	flusher          struct{ *recorder }
	hijacker         struct{ *recorder }
	flushingHijacker struct{ hijacker }
)

func (writer flusher) Flush() { writer.ResponseWriter.(http.Flusher).Flush() }

func (writer flushingHijacker) Flush() { flusher(writer.hijacker).Flush() }

func (writer hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	writer.request.SetLongLived()
	return hijackerOf(writer.ResponseWriter).Hijack()
}
