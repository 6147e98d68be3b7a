// A Go program that hosts the extension. The arguments are a scenario of test_hosts.py and the URI.
package main

import (
	"bufio"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/pprof"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/mattn/go-sqlite3"
)

var commits atomic.Int64

func main() {
	if os.Args[1] == "signals" {
		signals(os.Args[2])
	} else {
		exit(os.Args[1], os.Args[2])
	}
}

func signals(uri string) {
	handled, ending := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(handled, syscall.SIGUSR1)
	signal.Notify(ending, syscall.SIGTERM)
	check(pprof.StartCPUProfile(io.Discard))
	input := bufio.NewScanner(os.Stdin)
	fmt.Println("started")
	input.Scan()
	pool := loadAndOpen(uri)
	write(pool)
	var stops atomic.Bool
	var writers sync.WaitGroup
	for range 2 {
		writers.Go(func() {
			for !stops.Load() {
				write(pool)
				followNil(nil)
				runtime.GC() // it preempts the other goroutines with SIGURG
			}
		})
	}
	fmt.Println("loaded")
	go func() {
		for input.Scan() {
			fmt.Println(commits.Load())
		}
	}()
	<-ending
	stops.Store(true)
	writers.Wait()
	check(pool.Close())
	fmt.Println(commits.Load(), len(handled))
}

// The runtime's handler of SIGSEGV turns this into a panic.
//
//go:noinline
func followNil(pointer *int) int {
	defer func() { _ = recover() }()
	return *pointer
}

func exit(scenario, uri string) {
	pool := loadAndOpen(uri)
	write(pool)
	underWay := make(chan struct{})
	go func() {
		switch scenario {
		case "holding":
			begin(pool, 1000)
		case "committing":
			for {
				if write(pool); commits.Load() == 5 {
					close(underWay)
				}
			}
		}
		close(underWay)
	}()
	<-underWay
	os.Exit(7)
}

func loadAndOpen(uri string) *sql.DB {
	driver := sqlite3.SQLiteDriver{Extensions: []string{os.Getenv("QUORATE_EXTENSION")}}
	loader, err := driver.Open(":memory:")
	check(err)
	check(loader.Close())
	pool, err := sql.Open("sqlite3", uri+"&_busy_timeout=60000&_txlock=immediate")
	check(err)
	return pool
}

func write(pool *sql.DB) {
	check(begin(pool, 1).Commit())
	commits.Add(1)
}

func begin(pool *sql.DB, step int) *sql.Tx {
	tx, err := pool.Begin()
	check(err)
	_, err = tx.Exec("UPDATE counter SET n = n + ?", step)
	check(err)
	return tx
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
