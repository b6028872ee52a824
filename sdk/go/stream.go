package cairn

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// streamSilenceMax is three of the agent's heartbeats.
const streamSilenceMax = 30 * time.Second

const codeReplaced = "consumer-replaced"

// MessageKind tells which fields of a Message are set.
type MessageKind int

const (
	// MessageEvent delivers an event.
	MessageEvent MessageKind = iota + 1
	// MessageGap reports skipped events: they expired, exceeded the maximum age, or might be repeats.
	MessageGap
	// MessageSubscribed follows every connection and reconnection.
	MessageSubscribed
)

// Message is an event, a gap or the start of a session.
type Message struct {
	Kind MessageKind `json:"-"`
	// Cursor is the position after this message: see ConsumerOptions.Cursor.
	Cursor string `json:"cursor"`

	// ID is the id that the event's publisher received.
	ID    string `json:"id"`
	Topic string `json:"topic"`
	// Channel is empty unless the event was published for exactly one channel.
	Channel string          `json:"channel"`
	Payload json.RawMessage `json:"payload"`
	Key     *EventKey       `json:"key"`
	// TimeMs is the time of publication, in Unix milliseconds.
	TimeMs int64 `json:"time_ms"`

	// Missed is the number of events in a gap, or -1 if that is unknown.
	Missed int64 `json:"-"`
	// NewConsumer is set in a MessageSubscribed if the agent had no cursor for the name.
	NewConsumer bool `json:"new_consumer"`

	consumer *Consumer
	position position
}

// stream passes the messages of one session to receive, and returns why the session ended.
func (client *client) stream(ctx context.Context, path string, header http.Header, receive func(Message) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(streamSilenceMax, cancel)
	defer func() {
		if !silence.Stop() {
			err = fmt.Errorf("the agent was silent for %s", streamSilenceMax)
		}
	}()
	header.Set("Accept", "text/event-stream")
	response, err := client.send(ctx, http.MethodGet, path, header, nil)
	if err != nil {
		return err
	}
	defer response.Close()
	lines := bufio.NewScanner(response)
	lines.Buffer(nil, responseBytesMax)
	var frame serverEvent
	for lines.Scan() {
		silence.Reset(streamSilenceMax)
		// A lone carriage return ends a line too.
		for _, line := range strings.Split(lines.Text(), "\r") {
			if line == "" {
				err = frame.dispatch(receive)
				frame = serverEvent{}
			} else {
				err = frame.add(line)
			}
			if err != nil {
				return err
			}
		}
	}
	if err = lines.Err(); err != nil {
		return err
	}
	return errBroken
}

// serverEvent collects the fields of one server-sent event.
type serverEvent struct {
	name, id string
	data     []byte
}

func (frame *serverEvent) add(line string) error {
	field, value, _ := strings.Cut(line, ":")
	value = strings.TrimPrefix(value, " ")
	switch field {
	case "event":
		frame.name = value
	case "id":
		frame.id = value
	case "data":
		frame.data = append(append(frame.data, value...), '\n')
	}
	if len(frame.data) > responseBytesMax {
		return fmt.Errorf("a message has more than %d bytes", responseBytesMax)
	}
	return nil
}

func (frame *serverEvent) dispatch(receive func(Message) error) error {
	var decoded struct {
		Message
		Gap *struct{ Events *int64 }
	}
	switch {
	case frame.name == "end" && frame.id == "replaced":
		return withCode(&Problem{
			Status: http.StatusConflict,
			Code:   codeReplaced,
			Detail: "another session took over the consumer name",
			Hint:   "give each instance its own name",
		})
	case frame.name == "open":
		decoded.Kind = MessageSubscribed
	case frame.name == "" && frame.data != nil:
		decoded.Kind = MessageEvent
	default:
		return nil
	}
	if err := json.Unmarshal(frame.data, &decoded); err != nil {
		return err
	}
	if decoded.Gap != nil {
		gap := Message{Kind: MessageGap, Cursor: decoded.Cursor, Missed: -1}
		if decoded.Gap.Events != nil {
			gap.Missed = *decoded.Gap.Events
		}
		if err := receive(gap); err != nil {
			return err
		}
	}
	return receive(decoded.Message)
}
