package cairn

import (
	"context"
	"errors"
	"time"
)

// flagWaitMax is the longest that Flag waits for an answer. A busy agent needs far less, and a player barely notices it.
const flagWaitMax = 250 * time.Millisecond

// ErrUnreachable is the Err of a Flag while the agent is disconnected or does not answer.
var ErrUnreachable = errors.New("the agent is unreachable")

// Flag is one parameter for one player, or its fallback.
type Flag struct {
	Value
	// Variant is as in Version.Variant, and empty for the fallback.
	Variant string
	// FellBack reports whether Value is the fallback.
	FellBack bool
	// Err is the reason for the fallback, such as ErrUnreachable or ErrNoParam.
	Err error
}

// Flag reads one parameter for a player like ParamFor, but returns the fallback in place of an error, and does not wait
// for a connection. If the agent is connected but frozen, calls wait for at most 250 ms, and later ones not at all
// until it answers again.
//
// For a bool, the fallback Value{} is false and Value{Raw: 1} is true.
func (rules *Rules) Flag(ctx context.Context, name string, player uint64, fallback Value) Flag {
	limited := ctx
	if rules.local == nil {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, flagWaitMax)
		defer cancel()
	}
	value, variant, err := rules.param(limited, failAtOnce, name, player, time.Time{})
	if err == nil {
		return Flag{Value: value, Variant: variant}
	}
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = ErrUnreachable
	}
	fallback.Name = name
	return Flag{Value: fallback, FellBack: true, Err: err}
}
