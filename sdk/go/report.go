package cairn

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
)

// sdk is this package's name in `cairn status`.
const sdk = "go 0.12.0"

// programRunesMax is the length to which the agent truncates a program's name.
const programRunesMax = 64

// processID groups the connections of this process. Without randomness, Open fails before it is used.
var processID, _ = newGameID()

// signal is the body of POST /v1/signals.
type signal struct {
	OK      bool   `json:"ok"`
	Reason  string `json:"reason"`
	Version string `json:"version"`
	Game    string `json:"game,omitempty"`
}

// identify names the program and the SDK in the request that opens a connection.
func identify(header http.Header) {
	header.Set("Cairn-SDK", sdk)
	header.Set("Cairn-Process", processID)
	if name := []rune(os.Getenv("CAIRN_PROGRAM")); len(name) > 0 {
		if len(name) > programRunesMax {
			name = name[:programRunesMax]
		}
		header.Set("Cairn-Program", url.PathEscape(string(name)))
	} else if len(os.Args) > 0 {
		header.Set("Cairn-Program", url.PathEscape(filepath.Base(os.Args[0])))
	}
}

func newGameID() (string, error) {
	var id [8]byte
	_, err := rand.Read(id[:])
	return hex.EncodeToString(id[:]), err
}

// Signal reports the game's own verdict on the live version. A failure (ok is false) fails this host's canary in
// a staged rollout. It lasts until these Rules signal ok or another version is live, and is sent again after the
// agent restarts. On another machine, the token needs the publisher role.
func (rules *Rules) Signal(ctx context.Context, ok bool, reason string) error {
	if reason == "" {
		reason = "no reason given"
	}
	if rules.local != nil {
		return rules.signalLocally(ok, reason)
	}
	rules.signalling.Lock()
	defer rules.signalling.Unlock()
	_, version := rules.current()
	verdict := signal{OK: ok, Reason: reason, Version: version.Version, Game: rules.game}
	rules.mutex.Lock()
	rules.alarm = nil
	if !ok {
		rules.alarm = &verdict
	}
	rules.mutex.Unlock()
	return rules.post(ctx, verdict)
}

// repeatAlarm sends the standing alarm to an agent that may have lost it.
func (rules *Rules) repeatAlarm() {
	rules.signalling.Lock()
	defer rules.signalling.Unlock()
	rules.mutex.Lock()
	alarm := rules.alarm
	rules.mutex.Unlock()
	if alarm != nil {
		ctx, cancel := context.WithTimeout(context.Background(), silenceMax)
		defer cancel()
		// If the agent is gone again, the next connection repeats it.
		_ = rules.post(ctx, *alarm)
	}
}

func (rules *Rules) post(ctx context.Context, verdict signal) error {
	body, err := json.Marshal(verdict)
	if err != nil {
		return err
	}
	conn, host, err := connect(ctx, rules.options)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		<-ctx.Done()
		_ = conn.Close()
	}()
	_, version := rules.current()
	target := "http://" + host + "/v1/signals?channel=" + url.QueryEscape(version.Channel)
	request, err := http.NewRequest(http.MethodPost, target, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if rules.options.Token != "" {
		request.Header.Set("Authorization", "Bearer "+rules.options.Token)
	}
	if err = request.Write(conn); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return problemOf(response)
	}
	return response.Body.Close()
}

// failed tells the agent of the contexts that could not be encoded, so that its gates count them.
func (rules *Rules) failed(ctx context.Context, packed batch, contexts []Context) {
	if packed.err == nil {
		return
	}
	trigger := ""
	for at, one := range contexts {
		if trigger == "" && packed.errors[at] != nil {
			trigger = triggerOf(one)
		}
	}
	if rules.local != nil {
		if engine := rules.local.current(); engine.version == packed.version {
			engine.report(kindFailed, failures(len(packed.errors), trigger, packed.err.Error()))
		}
	} else if link, version := rules.current(); link != nil && version == packed.version {
		link.reportErrors(ctx, len(packed.errors), trigger, packed.err.Error())
	}
}

// triggerOf returns the trigger of a Question, and otherwise the empty string.
func triggerOf(one Context) string {
	question, _ := one.(Question)
	return question.On
}

// failures encodes the frame that counts errors.
func failures(count int, trigger, message string) []byte {
	return appendText(appendText(appendUint32(nil, uint32(count)), trigger), message)
}

// reportErrors counts errors against the last version that was announced.
func (link *link) reportErrors(ctx context.Context, count int, trigger, message string) {
	if link.lock(ctx) == nil {
		defer link.unlock()
		link.write(ctx, kindFailed, failures(count, trigger, message))
	}
}
