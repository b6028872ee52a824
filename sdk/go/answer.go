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

// Rolled is the result of a roll.
type Rolled struct {
	Version *Version
	Drops   []Drop
	// Misses are the updated pity counters. Store them with the player in place of the previous ones.
	Misses Misses
}

var errCut = errors.New("the agent's response is truncated")

// body reads an answer; after the first mistake everything is zero.
type body struct {
	rest []byte
	err  error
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

func (body *body) drops() []Drop {
	drops := make([]Drop, body.count(6))
	for at := range drops {
		drops[at].Count = body.uint32()
		length := body.uint16()
		if item := body.take(length); body.err == nil {
			drops[at].Item = string(item)
		}
	}
	return drops
}

// misses are those that were given, as this version has them now, and the others that are not 0.
func (body *body) misses(version *Version, given Misses) Misses {
	now := make(map[int]uint32)
	for count := body.count(8); count > 0; count-- {
		slot := int(body.uint32())
		now[slot] = body.uint32()
	}
	kept := make(Misses)
	keep := func(table, entry string, count uint32) {
		if kept[table] == nil {
			kept[table] = make(map[string]uint32)
		}
		kept[table][entry] = count
	}
	for table, entries := range given {
		for entry, count := range entries {
			keep(table, entry, count)
		}
	}
	// What this version does not know stays as it was given.
	for slot, names := range version.about.Pity {
		if _, was := given[names[0]][names[1]]; was || now[slot] > 0 {
			keep(names[0], names[1], now[slot])
		}
	}
	return kept
}

func decodeAnswers(reply reply, contexts []Context) ([]Answer, error) {
	if reply.kind != kindAnswers {
		return nil, errCut
	}
	read := &body{rest: reply.body}
	_ = read.uint32() // How old the newest word about the channel is.
	answers := make([]Answer, len(contexts))
	for at := range answers {
		one := &body{rest: read.take(int(read.uint32()))}
		answers[at] = one.answer(reply.version, missesOf(contexts[at]))
		if one.err != nil {
			return nil, one.err
		}
	}
	return answers, read.err
}

func (body *body) answer(version *Version, given Misses) Answer {
	if body.uint16() != 0 {
		problem := &Problem{}
		body.err = json.Unmarshal(body.rest, problem)
		return Answer{Version: version, Err: problem}
	}
	answer := Answer{Version: version, Fired: body.rules(version), Off: body.rules(version)}
	answer.Outcomes = make([]Outcome, body.count(14))
	for at := range answer.Outcomes {
		answer.Outcomes[at] = body.outcome(version)
	}
	answer.Misses = body.misses(version, given)
	return answer
}

func (body *body) rules(version *Version) []string {
	names := make([]string, body.count(4))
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

func (body *body) outcome(version *Version) Outcome {
	fragment, rule, index := body.uint16(), body.uint16(), body.uint16()
	fragments := version.about.Fragments
	if fragment >= len(fragments) || rule >= len(fragments[fragment].Rules) ||
		index >= len(fragments[fragment].Rules[rule].Outcomes) {
		body.err = errCut
		return Outcome{}
	}
	known := fragments[fragment].Rules[rule]
	about := known.Outcomes[index]
	outcome := Outcome{Rule: known.Name, Label: about.Name, Broadcast: about.Audience == "cluster"}
	count := body.count(8)
	if count != len(about.Payload) {
		body.err = errCut
		return Outcome{}
	}
	outcome.Values = make([]Value, count)
	for at, slot := range about.Payload {
		outcome.Values[at] = version.value(slot, int64(binary.LittleEndian.Uint64(body.take(8))))
	}
	outcome.Drops = body.drops()
	return outcome
}

func decodeRolled(reply reply, context Context) (Rolled, error) {
	if reply.kind != kindRolled {
		return Rolled{}, errCut
	}
	read := &body{rest: reply.body}
	_ = read.uint32()
	rolled := Rolled{Version: reply.version, Drops: read.drops()}
	rolled.Misses = read.misses(reply.version, missesOf(context))
	return rolled, read.err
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
