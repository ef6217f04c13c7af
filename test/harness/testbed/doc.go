// Package testbed gives a test or a program a fleet of Debian hosts, usually with a cluster on it.
//
//	bed := testbed.New(t, testbed.Spec{Peers: 3, Workers: 1, Images: []string{"web"}})
//	bed.Host(4).Kill(t)
//	bed.Host(1).Await(t, "kubectl get nodes", "NotReady")
//
// [New] is for one test, [Main] for TestMain, and [Start] for programs. With [Spec.Attach], each of them uses the
// cluster of `make up` instead of creating one. The packages and images must have been built by `make repo images`.
// [FromEnv] only reaches a running cluster: it takes no lock and saves no logs.
//
// A method that takes a testing.TB fails the test on an error, and also works in t.Cleanup. Programs and goroutines
// use the methods that return an error, and those of [Testbed.Fleet]. All methods may be called concurrently.
//
// # Lifetime
//
// A separate process removes the fleet when the testbed is closed or its owner exits in any other way, so callers need
// no signal handler. Unless the run has passed, it first saves the hosts' logs in .tripod/logs/NAME-fleet.
//
// All testbeds share one fleet name and one lock. A run waits for the previous one, and removes what that one has left.
//
// # Environment
//
//   - KEEP=1 leaves the fleet running at the end.
//   - REUSE=1 skips the installation and uses the fleet that a run with the same Spec has kept.
//   - FLEET_DIR, FLEET_NET and FLEET_PREFIX together select an independent fleet, which has its own lock.
package testbed
