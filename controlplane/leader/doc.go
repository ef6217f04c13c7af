// Package leader runs and supervises the tasks that only the Raft leader performs, including the scheduler and the
// controllers.
package leader
