// Appends lines to a file without a sync: as a workload, or with an argument as a log behind the line protocol.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

//go:noinline
func appendLine(file *os.File, line any) {
	fmt.Fprintln(file, line)
}

func serve() {
	var file *os.File
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var request struct {
			Call, Directory string
			Entries         []string
		}
		in.Decode(&request)
		reply := map[string]any{}
		switch request.Call {
		case "hello":
			reply = map[string]any{"name": "lines", "kind": "log", "calls": []string{}, "maxValueBytes": 100}
		case "open":
			file, _ = os.OpenFile(request.Directory+"/log", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
			directory, _ := os.Open(request.Directory)
			directory.Sync()
		case "append":
			appendLine(file, strings.Join(request.Entries, "\n"))
		case "read":
			text, _ := os.ReadFile(file.Name())
			lines := strings.Split(string(text), "\n")
			reply["entries"] = lines[:len(lines)-1]
		}
		json.NewEncoder(os.Stdout).Encode(reply)
	}
}

func main() {
	if len(os.Args) > 1 {
		serve()
		return
	}
	file, _ := os.OpenFile("log", os.O_WRONLY|os.O_APPEND, 0)
	for line := 1; line <= 3; line++ {
		appendLine(file, line)
		fmt.Println(line)
	}
}
