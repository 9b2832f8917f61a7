// Places an order with the guide's pgx recipe. Usage: pgx URL ORDER
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// @PAGE@

func main() {
	order, err := strconv.ParseInt(os.Args[2], 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	pool, err := pgxpool.New(context.Background(), os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := placeOrder(context.Background(), pool, order); err != nil {
		log.Fatal(err)
	}
}
