package cairn

import (
	"encoding/binary"
	"encoding/json"
	"errors"
)

// Answer is the result of evaluating one context.
type Answer struct {
	// Version is the version that was evaluated.
	Version *Version
	// Err is the reason this context was rejected. If it is set, there are no results.
	Err error
	// Seed is the seed that was used. Pass it back, with the same time, to repeat the evaluation.
	Seed uint64
	// Fired are the names of the rules that fired.
	Fired []string
	// Off are the rules on the same trigger that a kill switch disables.
	Off      []string
	Outcomes []Outcome
	// Misses are the updated pity counters. Store them with the player in place of the previous ones.
	Misses Misses
}

// Outcome is an outcome emitted by a rule that fired.
type Outcome struct {
	Rule  string
	Label string
	// Broadcast reports whether the outcome is meant for everyone. This publishes nothing.
	Broadcast bool
	Values    []Value
	Drops     []Drop
}

// Raw returns the raw values by name, for the Decode functions of generated code.
func (outcome Outcome) Raw() map[string]int64 {
	raw := make(map[string]int64, len(outcome.Values))
	for _, value := range outcome.Values {
		raw[value.Name] = value.Raw
	}
	return raw
}

// Drop is an item dropped by a loot table.
type Drop struct {
	Item  string
	Count uint32
}

var errCut = errors.New("the agent's response is truncated")

// body reads an answer; after the first mistake everything is zero.
type body struct {
	rest  []byte
	err   error
	items items
}

// items are the names of the items that have dropped, so that another drop allocates none. It may be nil.
type items map[string]string

func (items items) name(bytes []byte) string {
	name, isKnown := items[string(bytes)]
	if !isKnown {
		if name = string(bytes); items != nil {
			items[name] = name
		}
	}
	return name
}

// resize returns a slice of that length, which is never nil. It keeps the elements, whose slices are reused too.
func resize[T any](slice []T, length int) []T {
	if slice != nil && length <= cap(slice) {
		return slice[:length]
	}
	larger := make([]T, length)
	copy(larger, slice[:cap(slice)])
	return larger
}

func (body *body) take(count int) []byte {
	if count < 0 || count > len(body.rest) {
		body.rest, body.err = nil, errCut
		return make([]byte, 8)
	}
	taken := body.rest[:count]
	body.rest = body.rest[count:]
	return taken
}

func (body *body) uint16() int { return int(binary.LittleEndian.Uint16(body.take(2))) }

func (body *body) uint32() uint32 { return binary.LittleEndian.Uint32(body.take(4)) }

// count is a number of things that take at least so many bytes each.
func (body *body) count(each int) int {
	count := int(body.uint32())
	if count < 0 || count > len(body.rest)/each {
		body.rest, body.err = nil, errCut
		return 0
	}
	return count
}

func (body *body) drops(drops []Drop) []Drop {
	drops = resize(drops, body.count(6))
	for at := range drops {
		drops[at].Count = body.uint32()
		length := body.uint16()
		if item := body.take(length); body.err == nil {
			drops[at].Item = body.items.name(item)
		}
	}
	return drops
}

// misses updates a player's counters in place. Those that this version does not know stay as they are.
func (body *body) misses(version *Version, misses Misses) Misses {
	pities := version.about.Pity
	if len(misses) > 0 {
		for _, names := range pities {
			if _, isKnown := misses[names[0]][names[1]]; isKnown {
				misses[names[0]][names[1]] = 0
			}
		}
	}
	for count := body.count(8); count > 0; count-- {
		if slot, value := body.uint32(), body.uint32(); uint64(slot) < uint64(len(pities)) {
			misses = misses.set(pities[slot][0], pities[slot][1], value)
		}
	}
	return misses
}

func decodeAnswers(reply reply, asked batch) ([]Answer, error) {
	if reply.kind != kindAnswers {
		return nil, errCut
	}
	read := &body{rest: reply.body}
	_ = read.uint32() // How old the newest word about the channel is.
	answers := make([]Answer, len(asked.valid))
	for at := range answers {
		one := &body{rest: read.take(int(read.uint32()))}
		one.answer(&answers[at], reply.version, asked.seeds[at], Misses{}.merge(missesOf(asked.valid[at])))
		if one.err != nil {
			return nil, one.err
		}
	}
	return answers, read.err
}

// decodeInto decodes the answer to one context, and returns its error.
func decodeInto(answer *Answer, reply reply, seed uint64, misses Misses, items items) error {
	if reply.err != nil {
		return reply.err
	}
	read := body{rest: reply.body, items: items}
	// Skips the staleness and the answer's length.
	read.take(8)
	if read.answer(answer, reply.version, seed, misses); read.err != nil {
		return read.err
	}
	return answer.Err
}

// answer overwrites answer, and reuses its slices.
func (body *body) answer(answer *Answer, version *Version, seed uint64, misses Misses) {
	answer.Version, answer.Err = version, nil
	if body.uint16() != 0 {
		problem := &Problem{}
		body.err, answer.Err = json.Unmarshal(body.rest, problem), problem
		return
	}
	answer.Seed = seed
	answer.Fired = body.rules(answer.Fired, version)
	answer.Off = body.rules(answer.Off, version)
	answer.Outcomes = resize(answer.Outcomes, body.count(14))
	for at := range answer.Outcomes {
		body.outcome(&answer.Outcomes[at], version)
	}
	answer.Misses = body.misses(version, misses)
}

func (body *body) rules(names []string, version *Version) []string {
	names = resize(names, body.count(4))
	for at := range names {
		fragment, rule := body.uint16(), body.uint16()
		if fragment >= len(version.about.Fragments) || rule >= len(version.about.Fragments[fragment].Rules) {
			body.err = errCut
			return nil
		}
		names[at] = version.about.Fragments[fragment].Rules[rule].Name
	}
	return names
}

func (body *body) outcome(outcome *Outcome, version *Version) {
	fragment, rule, index := body.uint16(), body.uint16(), body.uint16()
	fragments := version.about.Fragments
	if fragment >= len(fragments) || rule >= len(fragments[fragment].Rules) ||
		index >= len(fragments[fragment].Rules[rule].Outcomes) {
		body.err = errCut
		return
	}
	known := &fragments[fragment].Rules[rule]
	about := &known.Outcomes[index]
	outcome.Rule, outcome.Label, outcome.Broadcast = known.Name, about.Name, about.Audience == "cluster"
	count := body.count(8)
	if count != len(about.Payload) {
		body.err = errCut
		return
	}
	outcome.Values = resize(outcome.Values, count)
	for at, slot := range about.Payload {
		outcome.Values[at] = version.value(slot, int64(binary.LittleEndian.Uint64(body.take(8))))
	}
	outcome.Drops = body.drops(outcome.Drops)
}

// isOutdated says that a context does not have the fields of the version that was asked.
func isOutdated(answers []Answer) bool {
	for _, answer := range answers {
		if problem, ok := answer.Err.(*Problem); ok && problem.Code == "bad-context" {
			return true
		}
	}
	return false
}
