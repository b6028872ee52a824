package cairn

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"sort"
	"time"
)

// For returns the live version with its parameters resolved for a player and a time, in one round trip. It waits
// as Eval does. The player is a decimal id, a UUID or other text; with the zero time, the values follow
// their schedules. The result keeps its version, so call For again after Changed.
func (rules *Rules) For(ctx context.Context, player string, at time.Time) (*Version, error) {
	body := append(make([]byte, 8), player...)
	if len(player) > playerBytesMax {
		return nil, fmt.Errorf("the player has %d bytes, limit %d", len(player), playerBytesMax)
	}
	if !at.IsZero() {
		binary.LittleEndian.PutUint64(body, uint64(at.UnixMilli()))
	}
	reply, err := rules.ask(ctx, waitForAgent, func(*Version) (uint32, []byte, error) { return kindResolve, body, nil })
	if err != nil {
		return nil, err
	}
	version := *reply.version
	version.about.Values = values{}
	if err = json.Unmarshal(reply.body, &version.about.Values); err != nil {
		return nil, fmt.Errorf("the agent's values cannot be read: %w", err)
	}
	version.convertChoices()
	return &version, nil
}

// ErrNoParam is wrapped by the error of ParamFor if the live version has no such parameter.
var ErrNoParam = errors.New("no such parameter")

// ParamFor returns one parameter for a player (see PlayerID; 0 for none) at a time (zero for now), and its variant.
// Unlike For, it resolves nothing else. It waits as Eval does; Flag does not. For text and lists, use For.
func (rules *Rules) ParamFor(ctx context.Context, name string, player uint64, at time.Time) (Value, string, error) {
	return rules.param(ctx, waitForAgent, name, player, at)
}

func (rules *Rules) param(ctx context.Context, patience patience, name string, player uint64, at time.Time) (Value, string, error) {
	body := make([]byte, 16, 18+len(name))
	if !at.IsZero() {
		binary.LittleEndian.PutUint64(body, uint64(at.UnixMilli()))
	}
	binary.LittleEndian.PutUint64(body[8:], player)
	body = appendText(body, name)
	reply, err := rules.ask(ctx, patience, func(*Version) (uint32, []byte, error) { return kindParam, body, nil })
	if err != nil {
		return Value{}, "", err
	}
	version := reply.version
	// A parameter with a scheduled change is only in the values.
	scheduled := version.about.Values.Params[name]
	slot, ok := scheduled.slot, scheduled.Form == "one"
	slot.Name = name
	if index, isFixed := version.params[name]; isFixed {
		slot, ok = version.about.Params[index].slot, true
	}
	if !version.reads.count(readParam, name, ok && len(reply.body) >= 8) {
		return Value{}, "", noParam(version, name)
	}
	version.names.params[name].set()
	raw := int64(binary.LittleEndian.Uint64(reply.body))
	return version.value(slot, raw), string(reply.body[8:]), nil
}

func noParam(version *Version, name string) error {
	return fmt.Errorf("%w: `%s` in %s %s, unless it is text or a list", ErrNoParam, name, version.Ruleset, version.Version)
}

// playerBytesMax keeps a request below the size at which the agent closes the connection.
const playerBytesMax = 1 << 16

// Player returns the id of the player given to For, as contexts take it; otherwise 0.
func (version *Version) Player() uint64 { return version.about.Values.Player }

// Arm returns the player's arm of an experiment. It reports false unless the player is enrolled.
func (version *Version) Arm(experiment string) (string, bool) {
	arm, ok := version.about.Values.Arms[experiment]
	return arm, ok
}

// NextChange returns the first scheduled change after this snapshot was taken, if there is one.
func (version *Version) NextChange() (time.Time, bool) {
	return time.UnixMilli(version.about.Values.NextChangeMs), version.about.Values.NextChangeMs != 0
}

// Variant names the source of a parameter's value, for analytics: the variant of a targeted override, or else
// "default", "zone", "shard" or "zone and shard". It is empty if the parameter cannot be read.
func (version *Version) Variant(name string) string {
	if choice := version.choose(name, version.about.Values.Params[name].Form); choice != nil {
		return choice.Variant
	}
	_, isParam := version.params[name]
	if _, isText := version.texts[name]; isParam || isText || version.lists[name] != nil {
		return "default"
	}
	return ""
}

// values are the parameters that depend on the player or the time; see docs/socket.md.
type values struct {
	NowMs        int64             `json:"now_ms"`
	NextChangeMs int64             `json:"next_change_ms"`
	Player       uint64            `json:"player,string"`
	Arms         map[string]string `json:"arms"`
	Params       map[string]struct {
		slot
		Form    string    `json:"form"`
		Choices []*choice `json:"choices"`
	} `json:"params"`
	Windows map[int]struct {
		Edges   []int64 `json:"edges"`
		UntilMs int64   `json:"until_ms"`
	} `json:"windows"`
}

type choice struct {
	FromMs  int64  `json:"from_ms"`
	UntilMs *int64 `json:"until_ms"`
	During  *int   `json:"during"`
	Variant string `json:"variant"`
	Items   []item `json:"items"`
	values  []Value
	mark    *mark
}

// convertChoices prepares the values, so that reads do not allocate.
func (version *Version) convertChoices() {
	for name, param := range version.about.Values.Params {
		param.Name = name
		for _, choice := range param.Choices {
			choice.values, choice.mark = convertItems(name, param.Kind, choice.Items), version.names.params[name]
			if param.Form == "one" {
				choice.values[0] = version.value(param.slot, choice.values[0].Raw)
			}
		}
	}
}

// choose returns the choice that applies now; nil if there is none of that form, or the known schedule has run out.
func (version *Version) choose(name, form string) *choice {
	values := &version.about.Values
	param, now := values.Params[name], values.NowMs
	if param.Form != form {
		return nil
	}
	if len(param.Choices) > 1 {
		// A clock behind the agent's must not undo a change that Changed has announced.
		if clock := time.Now().UnixMilli(); clock > now {
			now = clock
		}
	}
	for _, choice := range param.Choices {
		if now < choice.FromMs || choice.UntilMs != nil && now >= *choice.UntilMs {
			continue
		}
		if choice.During == nil {
			return choice
		}
		windows := values.Windows[*choice.During]
		if windows.UntilMs != 0 && now >= windows.UntilMs {
			return nil
		}
		if sort.Search(len(windows.Edges), func(at int) bool { return windows.Edges[at] > now })%2 == 1 {
			return choice
		}
	}
	return nil
}
