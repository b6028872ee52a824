package cairn

import (
	"encoding/binary"
	"hash/maphash"
	"time"
)

// The layout of a context; see docs/socket.md.
const (
	layout    = 1
	headBytes = 64
	nowAt     = 8
	seedAt    = 16
	playerAt  = 24
	setAt     = 32
	setMax    = 192
	knownAt   = 56
)

// The inputs that a context can omit, by their bit.
const (
	inputSeed         = 0
	inputTime         = 1
	inputPlayer       = 2
	inputPity         = 3
	inputFirstCounter = 8
)

// Each word that lists omitted inputs has this many bits, and then the marker.
const (
	inputsPerWord = 24
	omitsMarker   = "omits"
)

// encoded is the bytes of a context.
type encoded []byte

// newEncoded returns a context that omits the seed, the time, the player and every counter.
func newEncoded(index int, shape uint32, fields, counters, timers int) encoded {
	words := (inputFirstCounter + counters + inputsPerWord - 1) / inputsPerWord
	length := headBytes + 8*(fields+counters+timers)
	context := make(encoded, length, length+8*(words+1))
	context.put(0, layout|uint64(index)<<32)
	context.put(knownAt, uint64(counters)|uint64(timers+words+1)<<16|uint64(shape)<<32)
	for word := 0; word < words; word++ {
		context = append(context, "\xff\xff\xff"+omitsMarker...)
	}
	context = append(context, 'L', 'G', byte(words), 0, 0, 0, 0, 0)
	context[len(context)-16] = 1<<inputSeed | 1<<inputTime | 1<<inputPlayer
	return context
}

func (context encoded) put(at int, value uint64) { binary.LittleEndian.PutUint64(context[at:], value) }

// supply writes the value of an input, and clears its mark.
func (context encoded) supply(input, at int, value uint64) {
	context.put(at, value)
	context[len(context)-16-input/inputsPerWord*8+input%inputsPerWord/8] &^= 1 << (input % 8)
}

// complete fills in an omitted seed and time, which a 0.11 agent would not, and returns the seed. It changes nothing in
// a context that does not list its omissions, as those of code that 0.11 generated.
func (context encoded) complete(hasPity bool) uint64 {
	if len(context) < headBytes {
		return 0
	}
	if last := context[len(context)-16:]; string(last[3:10]) == omitsMarker+"LG" {
		if last[0]&(1<<inputSeed) != 0 {
			context.supply(inputSeed, seedAt, freshSeed())
		}
		if last[0]&(1<<inputTime) != 0 {
			context.supply(inputTime, nowAt, uint64(time.Now().UnixMilli()))
		}
		if !hasPity {
			last[0] |= 1 << inputPity
		}
	}
	return binary.LittleEndian.Uint64(context[seedAt:])
}

// freshSeed returns a seed of 53 bits, which stays exact in JSON. It is never 0, so that a Question can replay it.
func freshSeed() uint64 {
	for {
		// A new Hash draws from the runtime's generator, which is always seeded and takes no lock, unlike math/rand's.
		var hash maphash.Hash
		if seed := hash.Sum64() >> 11; seed != 0 {
			return seed
		}
	}
}

// timerShape returns the shape of a timer's context, which a version does not list.
func timerShape(name string) uint32 {
	input := appendUint32(appendUint32(nil, uint32(len(name))), 0)
	if shape := hashChunk(shapeKey, string(input)+name, deriveKeyMaterial)[0]; shape != 0 {
		return shape
	}
	return 1
}

var shapeKey = hashChunk(initialWords, "cairn 2026 trigger shape v1", deriveKeyContext)
