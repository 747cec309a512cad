// Command judge runs the traffic and the validators of etcd's robustness tests against any store
// with etcd's API. The caller starts the store, injects the faults and reads the store's logs.
//
//	judge traffic DIR PROFILE ENDPOINT...
//	judge validate DIR
//
// "traffic" needs an empty store. It runs until its standard input is closed, and then saves what
// the clients saw in DIR/history. "validate" compares that with the committed requests in
// DIR/persisted.json, and writes the result of each validator to DIR/verdict.json.
package main

import (
	"errors"
	"fmt"
	"os"

	"go.uber.org/zap"
)

func run(args []string) error {
	log, err := zap.NewDevelopment(zap.AddStacktrace(zap.PanicLevel))
	if err != nil {
		return err
	}
	switch {
	case len(args) > 3 && args[0] == "traffic":
		return recordTraffic(log, args[1], args[2], args[3:])
	case len(args) == 2 && args[0] == "validate":
		return writeVerdict(log, args[1])
	}
	return errors.New("usage: judge traffic DIR PROFILE ENDPOINT... | judge validate DIR")
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "judge:", err)
		os.Exit(1)
	}
}
