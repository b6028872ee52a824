// Package native opens Cairn's rules inside this process, through the C library.
//
// It returns the same *cairn.Rules as cairn.Open. But evaluations never wait for the agent and continue while it is
// down, matches can pin a version, and tests can open a bundle file. It needs cgo and Cairn's C package: see
// docs/games.md.
package native

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"cairn.example/cairn"
)

// Options select the rules and the scope.
type Options struct {
	// Path is the agent's games directory, or a bundle file from `cairn build --out`, which needs no agent. It
	// defaults to CAIRN_GAMES.
	Path string
	// Channel is RULESET/NAME.
	Channel string
	// Zone and Shard select parameter overrides. They default to the agent's own; see cairn.Somewhere.
	Zone, Shard *string
	// Fallback is a bundle file that applies until the agent has activated a version.
	Fallback string
	// Content names the data tables and files blocks to keep in this process. Nil selects all of them, and
	// an empty slice none.
	Content []string
}

// ErrNotLive is wrapped by the error of Open while the agent has not activated a version of the channel, or has not
// created its games directory.
var ErrNotLive = errors.New("no live version")

// retryPeriod is the time between two attempts of OpenWhenReady.
const retryPeriod = 50 * time.Millisecond

// Open opens the rules, and follows releases and kill switches until they are closed.
func Open(options Options) (*cairn.Rules, error) {
	if options.Path == "" {
		options.Path = os.Getenv("CAIRN_GAMES")
	}
	if options.Path == "" {
		return nil, errors.New("no games directory: set Options.Path or CAIRN_GAMES")
	}
	if options.Channel == "" {
		return nil, errors.New("no channel: set Options.Channel to RULESET/NAME")
	}
	if _, err := os.Stat(options.Path); errors.Is(err, os.ErrNotExist) && options.Fallback == "" {
		return nil, fmt.Errorf("%w: %v", ErrNotLive, err)
	}
	handle, err := open(options)
	if err != nil {
		return nil, err
	}
	return cairn.Attach(handle, options.Content)
}

// OpenWhenReady is like Open, but waits until ctx ends for the agent's first version, so set a deadline.
func OpenWhenReady(ctx context.Context, options Options) (*cairn.Rules, error) {
	for {
		rules, err := Open(options)
		if !errors.Is(err, ErrNotLive) {
			return rules, err
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("the agent is not ready: %v: %w", err, ctx.Err())
		case <-time.After(retryPeriod):
		}
	}
}
