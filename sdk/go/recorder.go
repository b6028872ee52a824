package cairn

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
)

// recorder tells a request about its response.
type recorder struct {
	http.ResponseWriter
	// The context of the incoming request.
	ctx      context.Context
	request  Request
	hasBegun bool
	// The client accepts only an event stream.
	isStreamExpected bool
}

// Header is the only sign of a stream that sends nothing until its first event. A handler that hangs earlier is overdue.
func (writer *recorder) Header() http.Header {
	if writer.isStreamExpected {
		writer.request.SetLongLived()
	}
	return writer.ResponseWriter.Header()
}

// hasClientLeft is false after a deadline, which is the server's own.
func (writer *recorder) hasClientLeft() bool { return writer.ctx.Err() == context.Canceled }

// beginResponse precedes anything that sends the headers, including the handler's return.
func (writer *recorder) beginResponse() {
	if writer.hasBegun {
		return
	}
	writer.hasBegun = true
	if isEventStream(writer.ResponseWriter.Header()["Content-Type"]) {
		writer.request.SetLongLived()
	} else {
		writer.request.SetClientLeft(writer.hasClientLeft())
	}
}

func (writer *recorder) WriteHeader(status int) {
	// An informational status, such as 103 Early Hints, only precedes the response.
	if status >= http.StatusOK {
		writer.beginResponse()
	}
	if status >= http.StatusInternalServerError {
		writer.request.SetStatus(status)
	}
	writer.ResponseWriter.WriteHeader(status)
}

func (writer *recorder) Write(body []byte) (int, error) {
	writer.beginResponse()
	return writer.ResponseWriter.Write(body)
}

// ReadFrom keeps the server's sendfile.
func (writer *recorder) ReadFrom(source io.Reader) (int64, error) {
	writer.beginResponse()
	return io.Copy(writer.ResponseWriter, source)
}

// FlushError serves http.ResponseController, which would otherwise call Flush and report no error.
func (writer *recorder) FlushError() error {
	writer.beginResponse()
	return flush(writer.ResponseWriter)
}

// flush looks through other middleware, as http.ResponseController does.
func flush(writer http.ResponseWriter) error {
	switch writer := writer.(type) {
	case interface{ FlushError() error }:
		return writer.FlushError()
	case http.Flusher:
		writer.Flush()
		return nil
	case interface{ Unwrap() http.ResponseWriter }:
		return flush(writer.Unwrap())
	default:
		return http.ErrNotSupported
	}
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

func (writer flusher) Flush() { _ = writer.FlushError() }

func (writer flushingHijacker) Flush() { flusher(writer.hijacker).Flush() }

func (writer hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	writer.hasBegun = true
	writer.request.SetLongLived()
	return hijackerOf(writer.ResponseWriter).Hijack()
}
