package cairn

import (
	"context"
	"errors"
)

// Roll is a request to roll a loot table outside any rule.
type Roll struct {
	// Table is the table's game id or its name in the rules.
	Table string
	// Count is the number of rolls.
	Count uint32
	// Context decides conditional entries, so a table that has any needs one. It holds all inputs of the roll, including
	// the seed, the misses and the counters.
	Context Context
	// Seed and Misses are as in a Question, for a roll without a Context. Setting them beside one is an error.
	Seed   uint64
	Misses Misses
}

// Rolled is the result of a roll.
type Rolled struct {
	Version *Version
	// Seed is the seed that was used. Pass it back to repeat the roll.
	Seed  uint64
	Drops []Drop
	// Misses are the updated pity counters. Store them with the player in place of the previous ones.
	Misses Misses
}

// Roll rolls a loot table. It waits as Eval does.
func (rules *Rules) Roll(ctx context.Context, roll Roll) (Rolled, error) {
	one := roll.Context
	switch {
	case one == nil:
		one = WithMisses(seedOnly(roll.Seed), roll.Misses)
	case roll.Seed != 0:
		return Rolled{}, errors.New("a Roll with a Context takes its seed from it: move Seed to the context")
	case roll.Misses != nil:
		return Rolled{}, errors.New("a Roll with a Context takes its misses from it: move Misses to the Question, or to WithMisses")
	}
	var seed uint64
	reply, err := rules.ask(ctx, waitForAgent, func(version *Version) (_ uint32, body []byte, err error) {
		body, seed, err = pack(appendText(appendUint32(nil, roll.Count), roll.Table), version, 0, one)
		return kindRoll, body, err
	})
	if err != nil {
		return Rolled{}, err
	}
	if reply.kind != kindRolled {
		return Rolled{}, errCut
	}
	read := &body{rest: reply.body}
	_ = read.uint32() // The staleness.
	rolled := Rolled{Version: reply.version, Seed: seed, Drops: read.drops(nil)}
	rolled.Misses = read.misses(reply.version, Misses{}.merge(missesOf(one)))
	return rolled, read.err
}

// seedOnly is the context of a roll without a trigger.
type seedOnly uint64

func (seed seedOnly) Bytes() []byte {
	context := newEncoded(0, 0, 0, 0, 0)
	if seed != 0 {
		context.supply(inputSeed, seedAt, uint64(seed))
	}
	return context
}
