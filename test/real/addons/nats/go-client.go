// Discovers the service "pricing", then calls it and publishes orders until standard input ends.
// Any failure ends the program with exit code 1.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const callers = 8
const timeout = 10 * time.Second

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func request(nc *nats.Conn, subject, body string, result any) {
	reply, err := nc.Request(subject, []byte(body), timeout)
	check(err)
	if reply.Header.Get("Nats-Service-Error-Code") != "" {
		log.Fatalf("%s failed: %s", subject, reply.Data)
	}
	check(json.Unmarshal(reply.Data, result))
}

func main() {
	nc, err := nats.Connect(os.Getenv("NATS_URL"))
	check(err)

	// The types of Debian's package "micro" predate endpoints.
	var info struct {
		Name      string
		Endpoints []struct{ Name, Subject string }
	}
	request(nc, "$SRV.INFO", "", &info)
	subjects := map[string]string{}
	for _, endpoint := range info.Endpoints {
		subjects[endpoint.Name] = endpoint.Subject
	}
	fmt.Println("discovered", info.Name, subjects)

	var stopping atomic.Bool
	var running sync.WaitGroup
	repeat := func(step func()) {
		running.Add(1)
		go func() {
			defer running.Done()
			for !stopping.Load() {
				step()
			}
		}()
	}

	var calls atomic.Int64
	var nodes sync.Map
	for i := 0; i < callers; i++ {
		repeat(func() {
			var echo struct {
				Number int64
				Node   string
			}
			number := calls.Add(1)
			request(nc, subjects["echo"], fmt.Sprint(number), &echo)
			if echo.Number != number {
				log.Fatalf("call %d returned %d", number, echo.Number)
			}
			if _, known := nodes.LoadOrStore(echo.Node, true); !known {
				fmt.Println("answered by", echo.Node)
			}
		})
	}
	orders := 0
	repeat(func() {
		check(nc.Publish("orders.created", []byte(strconv.Itoa(orders))))
		orders++
		time.Sleep(time.Millisecond)
	})

	_, err = io.Copy(io.Discard, os.Stdin)
	check(err)
	stopping.Store(true)
	running.Wait()
	check(nc.Flush())
	fmt.Println("published", orders)
}
