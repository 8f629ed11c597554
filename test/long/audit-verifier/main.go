// Verifies an exported audit log with the Go project's transparency-log packages alone.
package main

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	read := func(name string) []byte { return must(os.ReadFile(filepath.Join(os.Args[1], name))) }
	verifier := must(note.NewVerifier(strings.TrimSpace(string(read("verifier-key")))))
	checkpoint := must(note.Open(read("checkpoint"), note.VerifierList(verifier)))
	var stored []tlog.Hash
	reader := tlog.HashReaderFunc(func(indexes []int64) (hashes []tlog.Hash, _ error) {
		for _, index := range indexes {
			hashes = append(hashes, stored[index])
		}
		return hashes, nil
	})
	lines := bytes.Split(bytes.TrimSuffix(read("log.jsonl"), []byte("\n")), []byte("\n"))
	for index, line := range lines {
		stored = append(stored, must(tlog.StoredHashes(int64(index), line, reader))...)
	}
	root := must(tlog.TreeHash(int64(len(lines)), reader))
	if checkpoint.Text != fmt.Sprintf("%s\n%d\n%s\n", verifier.Name(), len(lines), root) {
		log.Fatal("the log does not match its checkpoint")
	}
	fmt.Println(len(lines))
}
