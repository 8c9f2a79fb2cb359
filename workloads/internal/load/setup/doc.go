// Package setup checks that the target and the generators can run a plan, and starts the clients. It sends no
// message. Package provision creates the topics and the groups.
package setup
