// Package collect moves the data of a run: from the generators through the accounting into the history, the
// files and the display. It also knows why the run ends. The packages setup, drive, observe and verify record
// what they do through a Collector, and it knows none of them.
package collect
