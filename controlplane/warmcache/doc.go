// Package warmcache lets the scheduler and the controllers of successive leadership terms use informers that run for the
// whole life of the process.
//
// A Set holds those informers. A View is the informer factory of one term, and can be created before the term begins.
// Its handlers receive events at once, but no informer or handler of a View reports that it has synced until Open has
// been called and it reflects every write that preceded that call. Code that waits for its caches in the usual way
// therefore never acts on a state that is older than its term.
//
// A resource that is not in the Set gets an ordinary informer, which starts after Open. When a View's context ends, those
// informers stop and all handlers are removed. Indexes stay on the long-lived informers.
package warmcache
