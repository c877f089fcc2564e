// Takes a message through its life with a client from openapi-generator. generated_clients.rs checks the result.
package main

import (
	"context"
	"log"
	"os"
	"reflect"
	"strings"

	"shop/queen"
)

func check(what string, isRight bool, err error) {
	if err != nil || !isRight {
		log.Fatalln(what, err)
	}
}

// read calls the operation with this id, and decodes its response.
func read(client *queen.APIClient, id string, arguments []string) {
	values := []reflect.Value{reflect.ValueOf(context.Background())}
	for _, argument := range arguments {
		values = append(values, reflect.ValueOf(argument))
	}
	fields := reflect.ValueOf(client).Elem()
	for n := 0; n < fields.NumField(); n++ {
		if method := fields.Field(n).MethodByName(strings.ToUpper(id[:1]) + id[1:]); method.IsValid() {
			err, _ := method.Call(values)[0].MethodByName("Execute").Call(nil)[2].Interface().(error)
			check(id, true, err)
			return
		}
	}
	log.Fatalln("the client lacks", id)
}

func main() {
	configuration := queen.NewConfiguration()
	configuration.Servers = queen.ServerConfigurations{{URL: os.Getenv("QUEEN_URL")}}
	client, ctx := queen.NewAPIClient(configuration), context.Background()

	answer := func(ack queen.Ack) {
		popped, _, err := client.MessagesAPI.PopQueue(ctx, "orders").ConsumerGroup("billing").Batch(1).Execute()
		check("pop", len(popped.GetMessages()) == 1, err)
		message := popped.Messages[0]
		check("payload", reflect.DeepEqual(message.Data, map[string]any{"order": 1.0}), nil)
		ack.SetTransactionId(message.TransactionId)
		ack.SetPartitionId(message.PartitionId)
		ack.SetLeaseId(message.LeaseId)
		ack.SetConsumerGroup("billing")
		results, _, err := client.MessagesAPI.Ack(ctx).Ack(ack).Execute()
		check("ack", len(results) == 1 && results[0].Success, err)
	}

	options, change := queen.NewOptions(), queen.NewConfigure("orders")
	options.SetLeaseTime(120)
	change.SetOptions(*options)
	_, _, err := client.QueuesAPI.Configure(ctx).Configure(*change).Execute()
	check("configure", true, err)

	item := queen.NewPushItem("orders", map[string]any{"order": 1})
	item.SetPartition(queen.PushItemPartition{String: queen.PtrString("ada")})
	pushed, _, err := client.MessagesAPI.Push(ctx).PushRequest(*queen.NewPushRequest([]queen.PushItem{*item})).Execute()
	check("push", len(pushed) == 1 && pushed[0].Status == "queued", err)

	failure := queen.Ack{Error: "card declined"}
	failure.SetStatus("dlq")
	answer(failure)
	list, _, err := client.DeadLettersAPI.ListDeadLetters(ctx).Queue("orders").Execute()
	check("list", len(list.GetMessages()) == 1 && list.Messages[0].GetErrorMessage() == "card declined", err)

	for _, call := range strings.Fields(os.Getenv("READS")) {
		words := strings.Split(call, ":")
		read(client, words[0], words[1:])
	}

	_, _, err = client.DeadLettersAPI.ReplayDeadLetter(ctx, list.Messages[0].Id).Execute()
	check("replay", true, err)
	answer(queen.Ack{})
}
