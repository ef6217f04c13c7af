// Package encryption encrypts Secrets and application records at rest with keys that the cluster creates and rotates.
//
// The keys are in the sealed document (package seal), in the same replicated store as the values. Three rules keep
// every value readable, without a handshake between the peers:
//   - A key precedes its values in the Raft log, and the Keyring loads keys from the local store on demand. So every
//     peer, and every snapshot, that has a value also has its key.
//   - A write commits only if the sealed document has not changed since the value was encrypted. So a delayed write
//     cannot bring back an old key.
//   - An old key is removed only when no revision that is still in the store's history uses it.
//
// The Manager derives each step from the store, so any leader continues a rotation after a crash or a restore.
package encryption
