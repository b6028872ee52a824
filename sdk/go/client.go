package cairn

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unicode"
)

const (
	// requestTimeout exceeds the 10 s for which the agent waits for replicas.
	requestTimeout = 15 * time.Second
	// responseBytesMax bounds a response, and one message of a stream. A longer one fails the attempt.
	responseBytesMax = 1 << 20
	// addressesBytesMax is how much of a directory's live/api is read.
	addressesBytesMax = 16 << 10
)

// notADirectory matches a URL, and HOST:PORT without its scheme.
var notADirectory = regexp.MustCompile(`://|^[^/]*:\d+$`)

// Agent selects the agent of a Publisher or Consumer. The zero value finds the local one.
type Agent struct {
	// Address is http://HOST:PORT, https://HOST:PORT, unix:PATH or the agent's games directory. It defaults to
	// CAIRN_ADDR, then to CAIRN_GAMES, then to http://127.0.0.1:7600.
	Address string
	// Token is the bearer token for a remote agent: see `cairn token`.
	Token string
	// TLS configures https connections.
	TLS *tls.Config
}

// Health is the state of a Publisher or Consumer.
type Health struct {
	// Pending counts a Publisher's events without a result, or the events that a Consumer has returned and the
	// game has not acknowledged.
	Pending int
	// Err is why the last attempt failed; nil while all is well.
	Err error
}

// client sends HTTP requests to one agent. It uses no proxy and follows no redirect.
type client struct {
	host, token string
	transport   *http.Transport
}

func newClient(agent Agent) (*client, error) {
	address := agent.Address
	for _, fallback := range []string{os.Getenv("CAIRN_ADDR"), os.Getenv("CAIRN_GAMES"), "http://127.0.0.1:7600"} {
		if address == "" {
			address = fallback
		}
	}
	if strings.IndexFunc(agent.Token, unicode.IsControl) >= 0 {
		return nil, errors.New("the token contains a control character; trim its line break")
	}
	host, isDirectory := "localhost", !strings.HasPrefix(address, "unix:")
	if isDirectory && notADirectory.MatchString(address) {
		parsed, err := url.Parse(address)
		if err != nil || parsed.Port() == "" || parsed.Scheme != "http" && parsed.Scheme != "https" {
			return nil, fmt.Errorf("%q is not an address: write http://HOST:PORT, https://HOST:PORT, unix:PATH or a directory", address)
		}
		host, isDirectory = parsed.Host, false
	}
	dial := func(ctx context.Context, _, _ string) (conn net.Conn, err error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		candidates := []string{address}
		if isDirectory {
			// A restarted agent may have another port.
			candidates, err = addressesIn(address)
		}
		for _, candidate := range candidates {
			if conn, _, err = connect(ctx, Options{Address: candidate, TLS: agent.TLS}); err == nil {
				break
			}
		}
		return conn, err
	}
	// The agent closes idle connections after a minute.
	return &client{host, agent.Token, &http.Transport{DialContext: dial, IdleConnTimeout: 30 * time.Second}}, nil
}

// addressesIn returns the addresses that an agent lists in its games directory.
func addressesIn(directory string) ([]string, error) {
	file, err := os.Open(filepath.Join(directory, "live", "api"))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if info.Mode()&0o022 != 0 {
		return nil, fmt.Errorf("%s is writable by other users; restart the agent or set CAIRN_ADDR", file.Name())
	}
	text, err := io.ReadAll(io.LimitReader(file, addressesBytesMax))
	if err != nil {
		return nil, err
	}
	var addresses []string
	for _, line := range strings.Split(string(text), "\n") {
		scheme, path, _ := strings.Cut(line, ":")
		if scheme == "unix" && !filepath.IsAbs(path) {
			line = "unix:" + filepath.Join(directory, path)
		}
		if scheme == "unix" || scheme == "http" {
			addresses = append(addresses, line)
		}
	}
	if addresses == nil {
		return nil, fmt.Errorf("%s lists no address; set CAIRN_ADDR", file.Name())
	}
	return addresses, nil
}

// send returns the body of a successful response. The error for any other response wraps a *Problem.
func (client *client) send(ctx context.Context, method, path string, header http.Header, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+client.host+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// With GetBody the transport would resend by itself, and hide an attempt whose outcome is unknown.
	request.Header, request.GetBody = header, nil
	if client.token != "" {
		header.Set("Authorization", "Bearer "+client.token)
	}
	response, err := client.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode/100 == 2 {
		return response.Body, nil
	}
	response.Body = http.MaxBytesReader(nil, response.Body, responseBytesMax)
	return nil, withCode(problemOf(response))
}

// post sends body and decodes the response into result, both as JSON.
func (client *client) post(ctx context.Context, path string, header http.Header, body, result any) error {
	encoded, err := encodeJSON(body)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := client.send(ctx, http.MethodPost, path, header, encoded)
	if err != nil {
		return err
	}
	defer response.Close()
	return json.NewDecoder(io.LimitReader(response, responseBytesMax)).Decode(result)
}

// encodeJSON is json.Marshal without the HTML escapes, which would count against a payload's limit.
func encodeJSON(value any) (json.RawMessage, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSpace(buffer.Bytes()), err
}

func withCode(problem *Problem) error {
	if problem.Code == "" {
		problem.Code = "unknown"
	}
	return fmt.Errorf("%s: %w", problem.Code, problem)
}

// isFinal reports whether the agent would refuse a retry too.
func isFinal(err error) bool {
	var problem *Problem
	return errors.As(err, &problem) && problem.Status < http.StatusInternalServerError &&
		problem.Status != http.StatusRequestTimeout && problem.Status != http.StatusTooManyRequests
}
