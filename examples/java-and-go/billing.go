// A publisher and an exactly-once subscriber on database/sql.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	_ "github.com/lib/pq"
)

const handlers = `{"handlers": [{"types": ["Paid"]}]}`

// The id stays the same through retries and replays. The problem says why the event cannot be read.
type event struct {
	lease, transactionID, id, payload string
	kind, key, problem                sql.NullString
}

// The payment and its event commit together. Events of one account stay in order.
func publish(tx *sql.Tx, account, cents string) error {
	if _, err := tx.Exec(`INSERT INTO payments VALUES ($1, $2)`, account, cents); err != nil {
		return err
	}
	_, err := tx.Exec(`SELECT queen.push('billing', jsonb_build_object('type', 'Paid', 'cents', $2::bigint), $1)`, account, cents)
	return err
}

// Your handler. It must write through this transaction, and must not commit. queen groups failures by the error's
// text, so keep the cause in it: fmt.Errorf("cannot book: %w", err).
func book(tx *sql.Tx, e event) error {
	if e.problem.Valid || e.kind.String != "Paid" {
		return errors.New("this version cannot read the event")
	}
	_, err := tx.Exec(`INSERT INTO balances AS b VALUES ($1, ($2::jsonb -> 'cents')::bigint)
		ON CONFLICT (account) DO UPDATE SET cents = b.cents + excluded.cents`, e.key, e.payload)
	return err
}

// The handler's work, the mark of process_once and the acknowledgment commit together, or not at all.
func handle(tx *sql.Tx, e event) error {
	var isNew, isCompleted bool
	if err := tx.QueryRow(`SELECT queen.process_once('event', $1, 'ledger')`, e.id).Scan(&isNew); err != nil {
		return err
	}
	if isNew {
		if err := book(tx, e); err != nil {
			return err
		}
	}
	err := tx.QueryRow(`SELECT queen.ack_lease($1) > 0`, e.lease).Scan(&isCompleted)
	if err == nil && !isCompleted {
		return errors.New("the lease has expired")
	}
	return err
}

func subscribe(db *sql.DB) error {
	// After SIGTERM, the process ends between two events.
	running, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var notes string
	err := db.QueryRow(`SELECT queen.declare_events('billing', 'ledger', $1)`, handlers).Scan(&notes)
	log.Print(notes)
	for err == nil && running.Err() == nil {
		// The pop commits by itself, so that queen also counts a delivery that crashes the process.
		var e event
		err = db.QueryRow(`SELECT lease_id, transaction_id, event -> 'ids' ->> 0, event ->> 'type', event ->> 'key',
			event ->> 'problem', payload_text FROM queen.pop_events('billing', 'ledger', $1, lease_seconds => 30)`, handlers).
			Scan(&e.lease, &e.transactionID, &e.id, &e.kind, &e.key, &e.problem, &e.payload)
		if errors.Is(err, sql.ErrNoRows) {
			_, err = db.Exec(`CALL queen.wait('billing', 'ledger', 2000)`)
		} else if err == nil {
			if failure := transact(db, func(tx *sql.Tx) error { return handle(tx, e) }); failure != nil {
				log.Printf("event %s has failed: %v", e.id, failure)
				_, err = db.Exec(`SELECT queen.nack($1, $2, $3)`, e.lease, e.transactionID, failure.Error())
			}
		}
	}
	return err
}

func transact(db *sql.DB, work func(*sql.Tx) error) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func main() {
	db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
	switch args := os.Args[1:]; {
	case err != nil:
	case len(args) == 3 && args[0] == "publish":
		err = transact(db, func(tx *sql.Tx) error { return publish(tx, args[1], args[2]) })
	case len(args) == 1 && args[0] == "subscribe":
		err = subscribe(db)
	default:
		err = errors.New("usage: billing publish ACCOUNT CENTS | subscribe")
	}
	if err != nil {
		log.Fatal(err)
	}
}
