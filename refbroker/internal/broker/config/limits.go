package config

// Limits of single entries of the tables. The tables themselves share one bound; see budget.Table.
const (
	MaxPairName  = 1024 // bytes of a topic's and a group's name together; only names of light message queues can exceed it
	MaxAttemptID = 255  // bytes; the state of a queue keeps the id of its last ordered pop
)

// Estimates of the memory of tables, in bytes.
const (
	EntryCost = 64 // an element of a map or list, without its strings
	// SavedCost is the memory that each byte of a table with a file costs. During a save, memory holds the table, its
	// JSON, the indented JSON and the previous file.
	SavedCost = 5
)

// PairSize estimates the memory of an entry in a map of maps, which may need an inner map of its own.
func PairSize(topic, group string) int { return 4*EntryCost + len(topic) + len(group) }
