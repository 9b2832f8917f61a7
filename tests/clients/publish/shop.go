package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"os"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
)

@PAGE@

func main() {
	db, err := sql.Open(os.Getenv("DRIVER"), os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := placeOrder(context.Background(), db, 7); err != nil {
		log.Fatal(err)
	}
	var refused interface{ SQLState() string }
	if err := placeOrder(context.Background(), db, 7); !errors.As(err, &refused) || refused.SQLState() != "23505" {
		log.Fatal("the second order was taken: ", err)
	}
}
