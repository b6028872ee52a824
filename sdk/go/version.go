package cairn

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Kind is the type of a value.
type Kind string

// The types of the rule language.
const (
	Bool     Kind = "bool"
	Int      Kind = "int"
	Decimal  Kind = "decimal"
	Duration Kind = "duration"
	Instant  Kind = "instant"
	Enum     Kind = "enum"
	Symbol   Kind = "symbol"
	Text     Kind = "text"
)

// Value is a parameter, a table cell, an item of a list, or a value of an outcome.
type Value struct {
	Name string
	Kind Kind
	// Raw is a decimal times 1,000,000, milliseconds, an index, 0 or 1.
	Raw int64
	// Text is the text, the symbol, or the name of an enum value.
	Text string
}

// Bool reports whether the value is true.
func (value Value) Bool() bool { return value.Raw != 0 }

// Float returns a decimal or an integer as the nearest float.
func (value Value) Float() float64 {
	if value.Kind == Decimal {
		return float64(value.Raw) / 1e6
	}
	return float64(value.Raw)
}

// Duration returns the value as a duration.
func (value Value) Duration() time.Duration { return time.Duration(value.Raw) * time.Millisecond }

// Time returns the value as an instant.
func (value Value) Time() time.Time { return time.UnixMilli(value.Raw).UTC() }

// String formats the value for display; decimals are exact.
func (value Value) String() string {
	switch value.Kind {
	case Bool:
		return strconv.FormatBool(value.Raw != 0)
	case Decimal:
		sign, digits := "", strconv.FormatInt(value.Raw, 10)
		if value.Raw < 0 {
			sign, digits = "-", digits[1:]
		}
		if missing := 7 - len(digits); missing > 0 {
			digits = strings.Repeat("0", missing) + digits
		}
		whole, rest := digits[:len(digits)-6], strings.TrimRight(digits[len(digits)-6:], "0")
		if rest == "" {
			return sign + whole
		}
		return sign + whole + "." + rest
	case Duration:
		return value.Duration().String()
	case Instant:
		return value.Time().Format(time.RFC3339Nano)
	case Enum, Symbol, Text:
		return value.Text
	default:
		return strconv.FormatInt(value.Raw, 10)
	}
}

// Version is an immutable snapshot of the live rules in one zone and shard. Its parameters follow their schedules
// and match no audience, unless Rules.For returned it.
type Version struct {
	Channel    string
	Ruleset    string
	Version    string
	Generation uint64
	Digest     string
	// Schema equals the constant in code generated for this version's schema.
	Schema string
	// Off are the rules and fragments that a kill switch disables.
	Off []string

	about  about
	params map[string]int
	reads  *reads
	names  *names
	content
}

// about is what the agent tells of a version: everything is found by its index.
type about struct {
	Channel    string      `json:"channel"`
	Ruleset    string      `json:"ruleset"`
	Version    string      `json:"version"`
	Generation uint64      `json:"generation"`
	Digest     string      `json:"digest"`
	Schema     string      `json:"schema"`
	Off        []string    `json:"off"`
	Params     []param     `json:"params"`
	Values     values      `json:"values"`
	Enums      []enum      `json:"enums"`
	Symbols    []string    `json:"symbols"`
	Triggers   []trigger   `json:"triggers"`
	Counters   []string    `json:"counters"`
	Timers     []string    `json:"timers"`
	Pity       [][2]string `json:"pity"`
	Fragments  []fragment  `json:"fragments"`
	Content    catalog     `json:"content"`
	Names      bool        `json:"names"`
}

type slot struct {
	Name string `json:"name"`
	Kind Kind   `json:"type"`
	Enum int    `json:"enum"`
}

type param struct {
	slot
	Raw  int64 `json:"raw,string"`
	mark *mark
}

type enum struct {
	Values []string `json:"values"`
}

type trigger struct {
	Name   string `json:"name"`
	Shape  uint32 `json:"shape"`
	Fields []struct {
		slot
		Min int64 `json:"min,string"`
		Max int64 `json:"max,string"`
	} `json:"fields"`
}

type fragment struct {
	Rules []struct {
		Name     string `json:"name"`
		Outcomes []struct {
			Name     string `json:"name"`
			Audience string `json:"audience"`
			Payload  []slot `json:"payload"`
		} `json:"outcomes"`
	} `json:"rules"`
}

func decodeVersion(body []byte, parts parts) (*Version, error) {
	var about about
	if err := json.Unmarshal(body, &about); err != nil {
		return nil, fmt.Errorf("the agent's version cannot be read: %w", err)
	}
	params := make(map[string]int, len(about.Params))
	for at, param := range about.Params {
		params[param.Name] = at
	}
	content, err := about.Content.open(parts)
	if err != nil {
		return nil, err
	}
	counts := &reads{}
	for _, table := range content.tables {
		table.reads = counts
	}
	version := &Version{
		Channel:    about.Channel,
		Ruleset:    about.Ruleset,
		Version:    about.Version,
		Generation: about.Generation,
		Digest:     about.Digest,
		Schema:     about.Schema,
		Off:        about.Off,
		about:      about,
		params:     params,
		reads:      counts,
		names:      newNames(&about, content.tables),
		content:    content,
	}
	version.convertChoices()
	return version, nil
}

// isSame says that both decide alike, and came about in the same way: an agent that starts again tells them anew.
func (version *Version) isSame(other *Version) bool {
	return version.Generation == other.Generation && version.Digest == other.Digest &&
		version.about.Values.NextChangeMs == other.about.Values.NextChangeMs &&
		strings.Join(version.Off, "\n") == strings.Join(other.Off, "\n")
}

// Param returns a parameter's value in the game's zone and shard. For text and lists, see Text and List.
func (version *Version) Param(name string) (Value, bool) {
	value, ok := version.param(name)
	return value, version.reads.count(readParam, name, ok)
}

func (version *Version) param(name string) (Value, bool) {
	if choice := version.choose(name, "one"); choice != nil {
		choice.mark.set()
		return choice.values[0], true
	}
	at, ok := version.params[name]
	if !ok {
		return Value{}, false
	}
	param := &version.about.Params[at]
	param.mark.set()
	return version.value(param.slot, param.Raw), true
}

// Reader reads parameters for generated code: hunt.Params{Read: version.Reader(hunt.TypedParams[:])}.
// A value that the code would misread is a failed read.
func (version *Version) Reader(names []string) func(index uint16) (int64, bool) {
	return func(index uint16) (int64, bool) {
		if int(index) >= len(names) {
			return 0, false
		}
		name, expected, isTyped := strings.Cut(names[index], ":")
		value, ok := version.param(name)
		if !version.reads.count(readParam, names[index], ok && (!isTyped || value.hasType(expected))) {
			return 0, false
		}
		return value.Raw, true
	}
}

// typedValuesMax is the most enum values that a typed name lists.
const typedValuesMax = 200

// hasType compares a value with the type in a typed name: "int", or "enum:common,rare".
func (value Value) hasType(expected string) bool {
	kind, rest, isEnum := strings.Cut(expected, ":")
	text := value.Text
	if isEnum && value.Raw < typedValuesMax {
		for at := int64(0); at <= value.Raw; at++ {
			text, rest, _ = strings.Cut(rest, ",")
		}
	}
	return Kind(kind) == value.Kind && text == value.Text
}

func (version *Version) value(slot slot, raw int64) Value {
	value := Value{Name: slot.Name, Kind: slot.Kind, Raw: raw}
	var texts []string
	switch slot.Kind {
	case Enum:
		if slot.Enum < len(version.about.Enums) {
			texts = version.about.Enums[slot.Enum].Values
		}
	case Symbol:
		texts = version.about.Symbols
	default:
		return value
	}
	if raw >= 0 && raw < int64(len(texts)) {
		value.Text = texts[raw]
	} else {
		value.Text = "#" + strconv.FormatInt(raw, 10)
	}
	return value
}
