// Package drive carries out what a plan does besides sending: it starts and stops the members of the consumer
// groups, rewinds them, injects faults and steers a search. Each event runs in a goroutine of its own.
package drive
