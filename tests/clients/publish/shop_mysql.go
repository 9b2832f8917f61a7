package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/go-sql-driver/mysql"
)

@PAGE@

func main() {
	db, err := sql.Open("mysql", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := placeOrder(context.Background(), db, 7); err != nil {
		log.Fatal(err)
	}
	var refused *mysql.MySQLError
	if err := placeOrder(context.Background(), db, 7); !errors.As(err, &refused) || refused.Number != 1062 {
		log.Fatal("the second order was taken: ", err)
	}
}
