package main

import (
	"context"

	"cairn.example/cairn"
)

func open(_, channel string, zone, shard *string) (*cairn.Rules, error) {
	return cairn.Open(context.Background(), cairn.Options{Channel: channel, Zone: zone, Shard: shard})
}
