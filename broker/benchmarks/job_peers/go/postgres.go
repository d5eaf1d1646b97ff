package main

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// The prepared statements, by their names. %[1]s is the table.
var statements = map[string]string{
	"send":   `INSERT INTO %[1]s (job) VALUES ($1)`,
	"finish": `DELETE FROM %[1]s WHERE id = $1`,
	"take": `UPDATE %[1]s SET locked_until = now() + interval '30 seconds'
		WHERE id = (SELECT id FROM %[1]s WHERE locked_until < now() ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
		RETURNING id, job`,
}

// postgres uses a table. The variables PGUSER and PGPASSWORD contain the login.
type postgres struct {
	connection *pgconn.PgConn
	// The id of the held job, or nil.
	held []byte
}

func newPostgres(address, queue string) client {
	connection := must(pgconn.Connect(context.Background(), "postgres://"+address+"/postgres?sslmode=disable"))
	for name, statement := range statements {
		must(connection.Prepare(context.Background(), name, fmt.Sprintf(statement, queue), nil))
	}
	return &postgres{connection: connection}
}

func (p *postgres) send(job []byte) {
	must(p.connection.ExecPrepared(context.Background(), "send", [][]byte{job}, nil, nil).Close())
}

// step sends a batch, which takes one round trip and is one transaction.
func (p *postgres) step(wantsNext bool) []byte {
	var batch pgconn.Batch
	if p.held != nil {
		batch.ExecPrepared("finish", [][]byte{p.held}, nil, nil)
	}
	if wantsNext {
		batch.ExecPrepared("take", nil, nil, nil)
	}
	results := must(p.connection.ExecBatch(context.Background(), &batch).ReadAll())

	if p.held != nil {
		require(results[0].CommandTag.RowsAffected() == 1, "a job was not deleted", p.held)
		p.held = nil
	}
	if !wantsNext || len(results[len(results)-1].Rows) == 0 {
		return nil
	}

	row := results[len(results)-1].Rows[0]
	p.held = row[0]
	return row[1]
}
