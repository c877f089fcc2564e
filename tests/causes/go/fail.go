// Handlers in Go that fail. Prints the text of each error, which is what the example billing.go reports.
package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	_ "github.com/lib/pq"
)

type values struct{ id, uuid, snowflake, email, name, sku, file, day string }

func port(name string) int {
	number, _ := strconv.Atoi(os.Getenv(name + "_PORT"))
	return number
}

// One of three replicas that are down.
func refusingPort(v values) int {
	id, _ := strconv.Atoi(v.id)
	return port("REFUSING") + id%3
}

func query(port int, statement string, arguments ...any) error {
	db, err := sql.Open("postgres", fmt.Sprintf("postgres://shop:shop@127.0.0.1:%d/shop?sslmode=disable", port))
	if err != nil {
		return err
	}
	defer db.Close()
	return db.QueryRow(statement, arguments...).Scan()
}

func get(v values, port int, fault string, timeout time.Duration) error {
	request, err := http.NewRequest("GET", fmt.Sprintf("http://127.0.0.1:%d/v1/articles/%s?order=%s", port, v.sku, v.uuid), nil)
	if err != nil {
		return err
	}
	request.Header.Set("X-Fault", fault)
	response, err := (&http.Client{Timeout: timeout}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("cannot fetch token: %s", response.Status)
	}
	return nil
}

func inOrder(v values, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("process order %s: %w", v.uuid, err)
}

func errorOf[T any](_ T, err error) error { return err }

var causes = []struct {
	label  string
	handle func(values) error
}{
	{"pq/duplicate-email", func(v values) error {
		return query(port("DATABASE"), "INSERT INTO customers VALUES ($1, $2, $3)", v.snowflake, v.email, v.name)
	}},
	{"pq/no-row", func(v values) error {
		return inOrder(v, query(port("DATABASE"), "SELECT FROM customers WHERE id = $1", v.snowflake))
	}},
	{"pq/database-down", func(v values) error { return inOrder(v, query(refusingPort(v), "SELECT")) }},
	{"http/service-down", func(v values) error { return get(v, refusingPort(v), "200", time.Minute) }},
	{"http/connection-reset", func(v values) error { return get(v, port("HTTP"), "reset", time.Minute) }},
	{"http/slow-service", func(v values) error { return get(v, port("HTTP"), "slow", 100*time.Millisecond) }},
	{"http/unavailable", func(v values) error { return get(v, port("HTTP"), "503", time.Minute) }},
	{"http/unauthorized", func(v values) error { return get(v, port("HTTP"), "401", time.Minute) }},
	{"json/snowflake-as-int32", func(v values) error {
		var customer struct{ ID int32 }
		return json.Unmarshal([]byte(`{"ID": `+v.snowflake+`}`), &customer)
	}},
	{"os/upload-missing", func(v values) error {
		return inOrder(v, errorOf(os.ReadFile(filepath.Join("uploads", v.id, v.file))))
	}},
	{"time/date-without-time", func(v values) error { return errorOf(time.Parse(time.RFC3339, v.day)) }},
}

func main() {
	text, err := os.ReadFile("values.tsv")
	if err != nil {
		log.Fatal(err)
	}
	rows := strings.Split(strings.TrimSpace(string(text)), "\n")
	for index, cause := range causes {
		for n := 0; n < 8; n++ {
			v := strings.Split(rows[(8*index+n)%len(rows)], "\t")
			failure := cause.handle(values{v[0], v[1], v[2], v[3], v[4], v[6], v[7], v[10]})
			if failure == nil {
				log.Fatalf("%s has not failed", cause.label)
			}
			if err := json.NewEncoder(os.Stdout).Encode(map[string]string{"cause": "go/" + cause.label, "error": failure.Error()}); err != nil {
				log.Fatal(err)
			}
		}
	}
}
