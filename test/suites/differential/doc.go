// Package differential gives the same generated histories to Tripod's control plane and to upstream's, and compares what
// they do. `make suite NAME=differential` runs it.
//
// A history is a list of steps that depends only on its seed. It runs in a namespace with its own nodes, and the test
// plays these nodes: no pod starts or ends unless a step says so. After each action the test waits until both sides have
// settled. It then compares all objects of the history, and the bounds of the pod counts since the last action.
//
// Nothing that is compared may depend on timing or chance:
//   - Random names, hashes, UIDs and times are replaced, and messages are left out (describe_test.go).
//   - The test binds the pods of workloads itself, and gives each a different deletion cost. For the schedulers' pods it is
//     an extender, which learns the feasible nodes and chooses one.
//   - Steps let time pass by writing dates of the past, and the test waits for the remaining timers (pending_test.go).
//   - A node fails by reporting it, and not by a missing heartbeat. Its pods leave only when a step taints it.
//
// A difference fails the test, and its history is shrunk. There are two exceptions, which the test counts. A history ends
// early at a difference that explanations_test.go lists, and at one for which upstream gives Tripod's result in a
// repetition, because upstream's controllers race with each other.
//
// The test does not compare the lengths of delays, the schedulers' scores or events. No history has a provisioner, a
// LoadBalancer or dual-stack Service, a toleration or TTL that expires, or a quota that limits more than one ReplicaSet.
package differential
