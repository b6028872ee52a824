package cairn

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
)

// playerTextBytesMax is one chunk of BLAKE3.
const playerTextBytesMax = 1024

// PlayerID returns a player's id, as the agent and the other SDKs derive it. A 64-bit integer is its own id, that of a
// UUID is the XOR of its halves, and other text is hashed. It fails for text of more than 1,024 bytes.
func PlayerID(player string) (uint64, error) {
	if player == "" {
		return 0, nil
	}
	if id, err := strconv.ParseInt(player, 10, 64); err == nil {
		return uint64(id), nil
	}
	if id, err := strconv.ParseUint(strings.TrimPrefix(player, "+"), 10, 64); err == nil {
		return id, nil
	}
	digits := player
	if len(player) == 36 && player[8] == '-' && player[13] == '-' && player[18] == '-' && player[23] == '-' {
		digits = strings.ReplaceAll(player, "-", "")
	}
	if uuid, err := hex.DecodeString(digits); err == nil && len(uuid) == 16 {
		return binary.BigEndian.Uint64(uuid) ^ binary.BigEndian.Uint64(uuid[8:]), nil
	}
	if len(player) > playerTextBytesMax {
		return 0, fmt.Errorf("the player has %d bytes, limit %d", len(player), playerTextBytesMax)
	}
	words := hashChunk(nameKey, player, deriveKeyMaterial)
	return uint64(words[1])<<32 | uint64(words[0]), nil
}

// BLAKE3's key derivation, which the standard library lacks. The module has no dependencies.

const (
	chunkStart        = 1
	chunkEndAndRoot   = 2 | 8
	deriveKeyContext  = 32
	deriveKeyMaterial = 64
)

var (
	initialWords = [8]uint32{0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19}
	permutation  = [16]int{2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8}
	nameKey      = hashChunk(initialWords, "cairn 2026 rule name v1", deriveKeyContext)
)

// hashChunk hashes a single chunk that is not empty.
func hashChunk(chain [8]uint32, input string, mode uint32) [8]uint32 {
	for flags := mode | chunkStart; input != ""; flags = mode {
		var block [64]byte
		length := copy(block[:], input)
		if input = input[length:]; input == "" {
			flags |= chunkEndAndRoot
		}
		chain = compressBlock(chain, &block, uint32(length), flags)
	}
	return chain
}

func compressBlock(chain [8]uint32, block *[64]byte, length, flags uint32) [8]uint32 {
	var state, message [16]uint32
	copy(state[:], chain[:])
	copy(state[8:12], initialWords[:])
	state[14], state[15] = length, flags
	for at := range message {
		message[at] = binary.LittleEndian.Uint32(block[4*at:])
	}
	step := func(sum, added int, extra uint32, rotated, count int) {
		state[sum] += state[added] + extra
		state[rotated] = bits.RotateLeft32(state[rotated]^state[sum], -count)
	}
	for round := 0; round < 7; round++ {
		// Four columns, then four diagonals.
		for mix := 0; mix < 8; mix++ {
			shift := mix / 4
			a, b, c, d := mix%4, 4+(mix+shift)%4, 8+(mix+2*shift)%4, 12+(mix+3*shift)%4
			step(a, b, message[2*mix], d, 16)
			step(c, d, 0, b, 12)
			step(a, b, message[2*mix+1], d, 8)
			step(c, d, 0, b, 7)
		}
		previous := message
		for at, from := range permutation {
			message[at] = previous[from]
		}
	}
	for at := range chain {
		chain[at] = state[at] ^ state[at+8]
	}
	return chain
}
