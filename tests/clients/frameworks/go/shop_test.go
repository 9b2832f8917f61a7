// A Go application's tests around the guide's code. Each driver commits order 7 and no other.
package shop

import (
	"context"
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v4/pgxpool"
	"github.com/jinzhu/gorm"
	_ "github.com/lib/pq"
)

type Order struct{ ID int64 }

// @PAGE@

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func migrated(t *testing.T) *pgxpool.Pool {
	pool, err := pgxpool.Connect(context.Background(), os.Getenv("URL"))
	must(t, err)
	sql, err := os.ReadFile("outbox.sql")
	must(t, err)
	_, err = pool.Exec(context.Background(), string(sql))
	must(t, err)
	return pool
}

func TestPgx(t *testing.T) {
	pool := migrated(t)
	must(t, placeOrder(context.Background(), pool, 7))
	for _, duplicateOrHanging := range []int64{7, 9} {
		if placeOrder(context.Background(), pool, duplicateOrHanging) == nil {
			t.Fatal("no error for order", duplicateOrHanging)
		}
	}
}

func TestGorm(t *testing.T) {
	migrated(t)
	db, err := gorm.Open("postgres", os.Getenv("URL"))
	must(t, err)
	must(t, db.Create(&Order{ID: 7}).Error)
	if db.Create(&Order{ID: 7}).Error == nil {
		t.Fatal("no error for a duplicate")
	}
}
