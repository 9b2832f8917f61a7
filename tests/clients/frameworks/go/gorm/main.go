// Places an order with the guide's GORM recipe, and then uses its associations. Usage: gorm MODE URL ORDER
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
)

type Customer struct {
	ID     int64
	Name   string
	Orders []Order
}

type Order struct {
	ID         int64
	CustomerID int64
}

// @PAGE@

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	mode, url := os.Args[1], os.Args[2]
	order, err := strconv.ParseInt(os.Args[3], 10, 64)
	must(err)
	dialector := mysql.Open(url)
	if strings.HasPrefix(url, "postgres") {
		dialector = postgres.New(postgres.Config{DSN: url, PreferSimpleProtocol: mode == "simple"})
	}
	db, err := gorm.Open(dialector, &gorm.Config{PrepareStmt: mode == "prepared", SkipDefaultTransaction: mode == "prepared"})
	must(err)
	ctx := context.Background()
	customer := Customer{ID: 1}
	must(db.FirstOrCreate(&customer).Error)

	must(placeOrder(ctx, db, &Order{ID: order, CustomerID: customer.ID}))

	// Neither of these may announce an order.
	must(db.Preload("Orders").First(&customer).Error)
	must(db.Model(&customer).Update("name", "renamed").Error)
	undo := errors.New("undo")
	err = db.Transaction(func(tx *gorm.DB) error {
		must(placeOrder(ctx, tx, &Order{ID: -order, CustomerID: customer.ID}))
		return undo
	})
	if !errors.Is(err, undo) {
		log.Fatal(err)
	}
}
