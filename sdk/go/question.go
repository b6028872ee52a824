package cairn

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Context is the input of an evaluation: a generated context type or a Question.
type Context interface {
	// Bytes returns the encoded context, or nil while a field is unset.
	Bytes() []byte
}

// Question is a context specified by name, without generated code. A zero value omits its input. If a rule reads an
// omitted player or counter, the evaluation fails with the Problem "missing-input".
type Question struct {
	// On is the trigger, or timer.NAME.
	On string
	// Fields must hold every field of the trigger: bool, integers, float64, string (also for decimals,
	// enum values and durations such as "90s"), time.Duration, time.Time, or Raw.
	Fields map[string]any
	// Seed seeds the random draws; 0 means a fresh one. Pass an Answer's Seed to replay it.
	Seed uint64
	// Player is the player's id; see PlayerID.
	Player uint64
	// Now is the evaluation time; the zero value means the current time.
	Now time.Time
	// Rates are the hits in the windows of counters. Name each one that a rule reads, even if it is 0.
	Rates map[string]uint64
	// Active overrides whether timers are active; the others follow their schedules.
	Active map[string]bool
	// Misses are the player's current pity counters; nil for a new player.
	Misses Misses
}

// Raw is a value as encoded in a context: a decimal times 1,000,000, milliseconds or an index.
type Raw int64

// Bytes returns nil: a Question is encoded once the live version is known.
func (Question) Bytes() []byte { return nil }

// Misses are one player's pity counters, by table and entry. Store them with the player.
type Misses map[string]map[string]uint32

func (misses Misses) count() int {
	count := 0
	for _, entries := range misses {
		count += len(entries)
	}
	return count
}

// set allocates the maps that are missing, and returns misses.
func (misses Misses) set(table, entry string, count uint32) Misses {
	if misses == nil {
		misses = Misses{}
	}
	if misses[table] == nil {
		misses[table] = map[string]uint32{}
	}
	misses[table][entry] = count
	return misses
}

// merge sets the counters of other, and returns misses.
func (misses Misses) merge(other Misses) Misses {
	for table, entries := range other {
		for entry, count := range entries {
			misses = misses.set(table, entry, count)
		}
	}
	return misses
}

type missing struct {
	Context
	misses Misses
}

// WithMisses attaches a player's pity counters to a context; nil for a new player. A generated context needs them if a
// table with pity is rolled.
func WithMisses(context Context, misses Misses) Context { return missing{context, misses} }

// What a context is for.
const (
	forTrigger = 0
	forTimer   = 1
	forNothing = 2
)

func appendUint32(to []byte, value uint32) []byte {
	return append(to, byte(value), byte(value>>8), byte(value>>16), byte(value>>24))
}

func appendUint16(to []byte, value uint16) []byte { return append(to, byte(value), byte(value>>8)) }

func appendText(to []byte, text string) []byte {
	// No name is so long; a cut one is as unknown as the whole.
	if len(text) > math.MaxUint16 {
		text = text[:math.MaxUint16]
	}
	return append(appendUint16(to, uint16(len(text))), text...)
}

// batch is the contexts of one call, encoded for a version.
type batch struct {
	version *Version
	body    []byte
	valid   []Context
	// The seeds of the valid contexts.
	seeds []uint64
	// The errors of the other contexts by position, and the first of them.
	errors map[int]error
	err    error
}

func packBatch(version *Version, contexts []Context) batch {
	packed := batch{version: version, valid: contexts, seeds: make([]uint64, 0, len(contexts))}
	for at, context := range contexts {
		body, seed, err := pack(packed.body, version, at, context)
		if err == nil {
			packed.body, packed.seeds = body, append(packed.seeds, seed)
		}
		switch {
		case err == nil && packed.err == nil:
		case err == nil:
			packed.valid = append(packed.valid, context)
		case packed.err == nil:
			packed.valid, packed.errors, packed.err = contexts[:at:at], map[int]error{at: err}, err
		default:
			packed.errors[at] = err
		}
	}
	return packed
}

// merge inserts the errors among the answers to the valid contexts.
func (packed batch) merge(valid []Answer) []Answer {
	if packed.err == nil {
		return valid
	}
	answers := make([]Answer, len(valid)+len(packed.errors))
	for at := range answers {
		if err := packed.errors[at]; err != nil {
			answers[at] = Answer{Version: packed.version, Err: err}
		} else {
			answers[at], valid = valid[0], valid[1:]
		}
	}
	return answers
}

// pack appends the context at a position, as a frame has it, and returns its seed.
func pack(to []byte, version *Version, at int, context Context) ([]byte, uint64, error) {
	about, misses := uint16(forTrigger), missesOf(context)
	wrapper, hasPity := context.(missing)
	if hasPity {
		if context = wrapper.Context; missesOf(context) != nil {
			return nil, 0, fmt.Errorf("context %d has misses already: remove WithMisses", at)
		}
	}
	var bytes []byte
	switch known := context.(type) {
	case Question:
		var err error
		if bytes, err = known.pack(version); err != nil {
			return nil, 0, err
		}
		if hasPity = true; strings.HasPrefix(known.On, timerPrefix) {
			about = forTimer
		}
	case seedOnly:
		about, bytes = forNothing, known.Bytes()
	case nil:
		return nil, 0, fmt.Errorf("context %d is nil", at)
	default:
		if bytes = known.Bytes(); bytes == nil {
			return nil, 0, fmt.Errorf("a field of context %d is not set", at)
		}
	}
	count := misses.count()
	if count > math.MaxUint16 {
		return nil, 0, fmt.Errorf("%d misses for one player, limit %d", count, math.MaxUint16)
	}
	to = appendUint16(appendUint16(to, about), uint16(count))
	to = append(appendUint32(to, uint32(len(bytes))), bytes...)
	seed := encoded(to[len(to)-len(bytes):]).complete(hasPity)
	for table, entries := range misses {
		for entry, count := range entries {
			to = appendText(appendText(appendUint32(to, count), table), entry)
		}
	}
	return to, seed, nil
}

func missesOf(context Context) Misses {
	switch known := context.(type) {
	case missing:
		return known.misses
	case Question:
		return known.Misses
	default:
		return nil
	}
}

const timerPrefix = "timer."

func (question Question) pack(version *Version) ([]byte, error) {
	about := version.about
	var known trigger
	index := -1
	if timer := strings.TrimPrefix(question.On, timerPrefix); timer != question.On {
		index, known.Shape = indexOf(about.Timers, timer), timerShape(timer)
	} else {
		for at, one := range about.Triggers {
			if one.Name == question.On {
				index, known = at, one
			}
		}
	}
	if index < 0 {
		return nil, fmt.Errorf("no trigger `%s` in %s %s", question.On, version.Ruleset, version.Version)
	}
	counters := headBytes + 8*len(known.Fields)
	timers := counters + 8*len(about.Counters)
	bytes := newEncoded(index, known.Shape, len(known.Fields), len(about.Counters), len(about.Timers))
	if !question.Now.IsZero() {
		bytes.supply(inputTime, nowAt, uint64(question.Now.UnixMilli()))
	}
	if question.Seed != 0 {
		bytes.supply(inputSeed, seedAt, question.Seed)
	}
	if question.Player != 0 {
		bytes.supply(inputPlayer, playerAt, question.Player)
	}
	left := make(map[string]any, len(question.Fields))
	for name, value := range question.Fields {
		left[name] = value
	}
	for at, field := range known.Fields {
		given, ok := left[field.Name]
		if !ok {
			return nil, fmt.Errorf("the field `%s` of `%s` is missing", field.Name, question.On)
		}
		delete(left, field.Name)
		raw, err := version.raw(field.slot, given)
		if err != nil {
			return nil, fmt.Errorf("`%s` is %v: %w", field.Name, given, err)
		}
		bytes.put(headBytes+8*at, uint64(raw))
	}
	for name := range left {
		return nil, fmt.Errorf("`%s` has no field `%s`", question.On, name)
	}
	for name, count := range question.Rates {
		at := indexOf(about.Counters, name)
		if at < 0 {
			return nil, fmt.Errorf("no counter `%s` in %s %s", name, version.Ruleset, version.Version)
		}
		if count > math.MaxInt64 {
			count = math.MaxInt64
		}
		bytes.supply(inputFirstCounter+at, counters+8*at, count)
	}
	for name, active := range question.Active {
		at := indexOf(about.Timers, name)
		if at < 0 || at >= setMax {
			return nil, fmt.Errorf("no timer `%s` that can be set in %s %s", name, version.Ruleset, version.Version)
		}
		bytes[setAt+at/8] |= 1 << (at % 8)
		if active {
			bytes.put(timers+8*at, 1)
		}
	}
	return bytes, nil
}

func indexOf(names []string, name string) int {
	for at, known := range names {
		if known == name {
			return at
		}
	}
	return -1
}

// raw is a value as a context holds it. Ranges are the agent's to check.
func (version *Version) raw(slot slot, given any) (int64, error) {
	switch value := given.(type) {
	case Raw:
		return int64(value), nil
	case bool:
		if slot.Kind == Bool {
			if value {
				return 1, nil
			}
			return 0, nil
		}
	case time.Duration:
		if slot.Kind == Duration {
			return value.Milliseconds(), nil
		}
	case time.Time:
		if slot.Kind == Instant {
			return value.UnixMilli(), nil
		}
	case string:
		return version.parse(slot, value)
	case float64:
		return number(slot, strconv.FormatFloat(value, 'f', -1, 64))
	case float32:
		return number(slot, strconv.FormatFloat(float64(value), 'f', -1, 32))
	case int, int8, int16, int32, int64, uint, uint8, uint16, uint32, uint64:
		return number(slot, fmt.Sprint(value))
	}
	return 0, fmt.Errorf("expected a %s, got a %T", slot.Kind, given)
}

func (version *Version) parse(slot slot, text string) (int64, error) {
	switch slot.Kind {
	case Enum:
		names := version.about.Enums[slot.Enum].Values
		if at := indexOf(names, text); at >= 0 {
			return int64(at), nil
		}
		return 0, fmt.Errorf("valid values are %s", strings.Join(names, ", "))
	case Duration:
		value, err := time.ParseDuration(text)
		return value.Milliseconds(), err
	case Instant:
		value, err := time.Parse(time.RFC3339Nano, text)
		return value.UnixMilli(), err
	default:
		return number(slot, text)
	}
}

// number reads decimal digits exactly, never through a float.
func number(slot slot, text string) (int64, error) {
	switch slot.Kind {
	case Int:
		return strconv.ParseInt(text, 10, 64)
	case Decimal:
		whole, rest := text, ""
		if point := strings.IndexByte(text, '.'); point >= 0 {
			whole, rest = text[:point], text[point+1:]
		}
		if len(rest) > 6 {
			return 0, errors.New("a decimal has at most six fractional digits")
		}
		return strconv.ParseInt(whole+rest+strings.Repeat("0", 6-len(rest)), 10, 64)
	default:
		return 0, fmt.Errorf("expected a %s, got a number", slot.Kind)
	}
}
