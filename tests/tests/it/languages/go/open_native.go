package main

import (
	"cairn.example/cairn"
	"cairn.example/cairn/native"
)

func open(games, channel string, zone, shard *string) (*cairn.Rules, error) {
	return native.Open(native.Options{Path: games, Channel: channel, Zone: zone, Shard: shard})
}
