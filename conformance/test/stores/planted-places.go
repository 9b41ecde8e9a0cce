// A program that appends a line to a file and acknowledges it, without a sync.
package main

import (
	"fmt"
	"os"
)

//go:noinline
func appendLine(file *os.File, line int) {
	fmt.Fprintln(file, line)
}

func main() {
	file, _ := os.OpenFile("log", os.O_WRONLY|os.O_APPEND, 0)
	for line := 1; line <= 3; line++ {
		appendLine(file, line)
		fmt.Println(line)
	}
}
