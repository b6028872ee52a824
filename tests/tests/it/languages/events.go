// The Go driver of events.rs.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"cairn.example/cairn"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	if os.Args[1] == "publish" || os.Args[1] == "exit" {
		publish(ctx)
		return
	}
	options := cairn.ConsumerOptions{Name: os.Args[2], Topics: []string{"drop"}}
	if len(os.Args) > 4 {
		options.Cursor = os.Args[4]
	}
	if len(os.Args) > 5 {
		options.MaxAge = must(time.ParseDuration(os.Args[5] + "ms"))
	}
	consume(ctx, options, must(strconv.Atoi(os.Args[3])))
}

func publish(ctx context.Context) {
	publisher := must(cairn.NewPublisher(cairn.PublisherOptions{}))
	var receipts []*cairn.Receipt
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		event := cairn.Event{Topic: "drop", Payload: json.RawMessage(lines.Bytes())}
		receipts = append(receipts, must(publisher.Publish(event)))
	}
	check(publisher.Close(ctx))
	for _, receipt := range receipts {
		fmt.Println("stored", must(receipt.Wait(ctx)))
	}
}

func consume(ctx context.Context, options cairn.ConsumerOptions, count int) {
	consumer := must(cairn.NewConsumer(options))
	for count > 0 {
		message := must(consumer.Next(ctx))
		switch message.Kind {
		case cairn.MessageSubscribed:
			fmt.Println("subscribed", message.NewConsumer)
		case cairn.MessageGap:
			fmt.Println("gap", message.Missed)
		case cairn.MessageEvent:
			var payload bytes.Buffer
			check(json.Compact(&payload, message.Payload))
			fmt.Println("event", message.ID, message.Cursor, &payload)
			count--
		}
		check(consumer.Ack(message))
	}
	check(consumer.Close(ctx))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
