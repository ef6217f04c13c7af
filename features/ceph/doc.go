// Package ceph manages volumes on a Ceph cluster through Ceph's own programs, ceph and rbd. It knows nothing of
// Kubernetes, and keeps all its state in Ceph, so that a restore of the store cannot undo it. Every operation can be
// repeated after a crash or a lost response.
//
// # Layout
//
// A volume of a BlockPool is the image POOL/VOLUME/data, alone in its RADOS namespace. A volume of a FileSystem is a
// subvolume in the group "tripod", with a RADOS namespace of its own. A copy has a temporary name until it is complete,
// and the addresses of the clients that fill it are recorded below tripod/copies.
// Volume names must be unique in the Ceph cluster. The monitors' config-key store has a
// record of each volume, snapshot and capture for a backup below tripod/volumes, tripod/snapshots and tripod/captures.
// The record of a deleted volume is below tripod/trash until the volume is erased.
//
// # Migration
//
// Ceph's clone command, which Tripod 0.2.0 used, leaves a copy in the RADOS namespace of its source. FileSystem.Migrate copies an
// unused volume's files to a new namespace, in a second directory of the same subvolume, and then exchanges the directories. The
// volume keeps its path, and its snapshots stay in the old namespace.
//
//  1. Migrate creates an empty directory as its permit, records the attempt below tripod/migrations, and then checks that the
//     volume has no user. Grant creates its user before it looks for attempts, and removes their permits. So at least one sees
//     the other.
//  2. After the copy, Migrate creates a second empty directory, and then checks that it has its permit and that the volume
//     has no capture. Grant and a new capture both remove that directory. After a capture, Migrate repeats this step.
//  3. Migrate commits by moving the old files into that directory. The metadata server lets only the move or the removal
//     succeed, so a deposed leader cannot commit late.
//  4. Whoever finds the directory occupied gives the copy the volume's path. The old files are removed last. CephFS cannot
//     exchange two directories in one step, and 0.2.0 does not know this one, so the caller must prevent a rollback meanwhile.
//
// The volume's record has no location from before the commit until after it, so every release asks the manager meanwhile.
// The monitors have no conditional write, so a deposed leader can write the old location again. Each former namespace
// therefore has a key of its own, which makes that location invalid.
//
// # Access
//
// Each Attachment has a Ceph user of its own, client.tripod.VOLUME.ID.NODE, which can use only that volume. The addresses
// of that user's clients are recorded in the monitors, at tripod/clients/VOLUME.ID.NODE/ADDRESS in the config-key store.
//
// The user of a block volume can add a single client to the blocklist, so that it can break a dead client's lock. Any node
// can also record a foreign client, which Revoke then blocks. Both need that client's random nonce, which a node cannot list.
// Only the addresses of the active manager's clients are public.
//
// # One writer
//
// Taking away a user's rights does not stop its clients, because their tickets stay valid for an hour. Only the blocklist does, and it
// needs each client's address. Ceph cannot supply that reliably: it forgets the watch and the session of a silent client,
// and an idle client can lose its exclusive lock to a snapshot. The protocol is therefore:
//
//  1. Grant creates the user. If only one node may write, the caller then revokes all other attachments.
//  2. The node connects its client, and calls Register before that client writes. Register records the address, and then
//     authenticates again.
//  3. Revoke takes the user's rights, and then puts the recorded addresses on the blocklist. So either Register fails, or Revoke
//     sees the address. An entry is removed while its client may run only under an entry for the client's whole host.
//  4. The node discards its unwritten data and disconnects. It must kill ceph-fuse, which can hang instead of failing. Only
//     then does Release end the entries on the blocklist, and delete the user. It keeps each address below tripod/released for
//     an hour, so that FinishReleases can end an entry that an interruption or a concurrent Revoke leaves.
//
// An address includes the nonce of one client, so its entry never affects a host's other volumes. A whole host is listed only
// while nothing on it is connected to Ceph, to replace an entry that Ceph has added with too early an end.
package ceph
