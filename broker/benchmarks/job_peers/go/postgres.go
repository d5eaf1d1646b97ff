package main

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// pgx prepares each statement at its first use. %[1]s is the table.
const (
	insertJobs = `INSERT INTO %[1]s (job) SELECT unnest($1::text[])`
	deleteJobs = `DELETE FROM %[1]s WHERE id = ANY($1)`
	lockJobs   = `UPDATE %[1]s SET locked_until = now() + interval '30 seconds'
		WHERE id = ANY(ARRAY(SELECT id FROM %[1]s WHERE locked_until < now() ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED))
		RETURNING id, job`
)

// postgres uses a table. The variables PGUSER and PGPASSWORD contain the login.
type postgres struct {
	connection *pgx.Conn
	table      string
	// The ids of the held jobs.
	held []int64
}

func newPostgres(address, queue string) client {
	connection := must(pgx.Connect(context.Background(), "postgres://"+address+"/postgres?sslmode=disable"))
	return &postgres{connection: connection, table: queue}
}

func (p *postgres) send(jobs []job) {
	bodies := make([]string, len(jobs))
	for index, it := range jobs {
		bodies[index] = it.body
	}
	must(p.connection.Exec(context.Background(), fmt.Sprintf(insertJobs, p.table), bodies))
}

// step sends a batch of statements, which takes one round trip and is one transaction.
func (p *postgres) step(wanted int) []string {
	var statements pgx.Batch
	if finished := p.held; len(finished) > 0 {
		statements.Queue(fmt.Sprintf(deleteJobs, p.table), finished).Exec(func(tag pgconn.CommandTag) error {
			require(tag.RowsAffected() == int64(len(finished)), "a job was not deleted", finished)
			return nil
		})
	}

	p.held = nil
	var bodies []string
	if wanted > 0 {
		statements.Queue(fmt.Sprintf(lockJobs, p.table), wanted).Query(func(rows pgx.Rows) error {
			var id int64
			var body string
			_, err := pgx.ForEachRow(rows, []any{&id, &body}, func() error {
				bodies = append(bodies, body)
				p.held = append(p.held, id)
				return nil
			})
			return err
		})
	}

	check(p.connection.SendBatch(context.Background(), &statements).Close())
	return bodies
}
