// Package seal encrypts a cluster's CAs, network settings and keys for encryption at rest into one "sealed document".
//
// The document is stored in the replicated store at Key, so that every peer has it and every snapshot contains it,
// whichever tool takes the snapshot. It is an age-encryption.org/v1 file that contains JSON (Contents). Two kinds of
// keys decrypt it:
//   - The private key of the cluster CA, through a custom "tripod" stanza for each trusted CA generation. No
//     additional key has to be distributed, and a peer that was down during a rotation obtains the new CAs with its
//     old key.
//   - A recovery key, which is an ordinary age identity and also works with the age command.
//
// Snapshots that leave a peer's state directory are encrypted for the same keys: see SnapshotRecipients.
//
// Without a key, only the document's size and the hashes of the CAs are visible.
package seal
