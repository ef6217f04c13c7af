// Package raftfsm gives the store its order and its durability: it replicates
// the store's requests among the peers with hashicorp/raft, on real disks and
// over mutual TLS, and applies them to the local store on every peer.
//
// # Components
//
// Node opens, connects (wire.go) and closes the following components. Each owns
// its state and its lock, and none of them holds the Node.
//
//   - raftStorage: the directory lock, log, vote and snapshots (storage.go)
//   - raftServer: the Raft instance and its configuration (raftserver.go)
//   - peerNetwork: the peer port and connections (peernetwork.go, alternate_addresses.go)
//   - leadTracker: the current leader (leadership.go)
//   - failureDetector, peerLinks: heartbeats, and whether a silent peer is busy or has failed (failuredetector.go,
//     peerlink.go, peerprobe.go)
//   - campaigner: pre-votes and the start of elections (campaign.go, localrpc.go)
//   - proposer: writes (propose.go, dispatch.go)
//   - reader, confirmer: linearizable reads (readindex.go)
//   - lessor: lease timers (lease.go)
//   - membership: membership changes (members.go, reconfigure.go)
//   - snapshotter: snapshots and log truncation (compact.go)
//   - diskSpaceMonitor: full disks (diskspace.go)
//   - slowDiskMonitor: slow disks (slowdisk.go, disklatency.go)
//   - rejoiner, watermarkStore: restarts with lost state (rejoin.go, watermark.go)
//   - recruiter: the peers of a replaced cluster (expect.go)
//   - splitBrainResolver, uptimeTracker: two clusters with the same origin (splitbrain.go, uptime.go)
//
// # A proposal
//
// Propose wraps a request in a record that carries the proposer's identity (peer,
// boot, sequence number). Records that wait at the same time travel together: at the
// leader, those of all peers are coalesced into raft entries of at most 1 MiB, a few of
// which are in flight at once; no lock is held across the round trip. A follower forwards its records over the same port as
// raft. The proposer's own apply of its record answers the caller, so that whoever
// wrote reads its own write locally, on a follower too.
//
// A record whose fate is not known (the leader died, leadership was lost, a
// connection broke) is sent again until the caller's context ends. Every peer
// remembers, as part of the replicated state, which sequence numbers of which boot
// were applied, so a record is applied at most once however often it was sent.
// Only when the context ends with the fate still open is the answer
// store.ErrUnknownOutcome.
//
// # A linearizable read
//
// ReadIndex asks a majority for its current term after the read arrived, and then
// waits until the local store has applied what was committed at that moment. It does
// not use raft.VerifyLeader, which a deposed leader with a stalled main loop can pass.
// One round serves all reads that wait for it.
//
// # What is closed around hashicorp/raft 1.8.0 and raft-wal 0.4.0
//
// Each trap, what closes it, and the test. Not every test was seen to fail without its
// fix: those of the vote's atomicity, of the staged restore, of the lag before a promotion,
// and TestSealedTailIsTakenUp and TestDiskNearlyFull were not tried so. Of the scenes of
// TestDeposedLeaderInThreeScenes the one with a stall and two answers in flight tells a
// VerifyLeader from a read index; in the others raft steps down in time by itself.
//
//   - VerifyLeader passes on a deposed leader (stalled main loop, partition, answers in
//     flight): own read index (readindex.go); TestDeposedLeaderInThreeScenes,
//     TestDeposedLeaderServesNoRead.
//   - A heartbeat changes term and role beside the main loop: it takes the fast path
//     only if it can change neither, and the persisted term never goes back
//     (transport.go, stable.go); TestOnlySameTermHeartbeatsTakeTheFastPath,
//     TestPersistedTermNeverGoesBack.
//   - A vote is two writes of the stable store: it is one (stable.go); TestVoteIsAtomic.
//   - AppendEntries has no limit in bytes: capped (transport.go);
//     TestAppendEntriesIsCappedInBytes, TestCatchUpAcrossCappedRequests.
//   - A sender goes on in a pipeline whose answers nobody reads after a refused one, and hangs with
//     all replication to that follower: the refusal closes the pipeline (transport.go);
//     TestPipelineEndsWithARefusal.
//   - Restore runs in the handler of the leader's call: the whole snapshot is staged beside
//     the live state, then swapped (snapshot.go, store.Restore);
//     TestReadsGoOnWhileASnapshotIsStaged, TestRestoreOfADamagedSnapshotChangesNothing.
//   - ErrLeadershipLost means unknown: records are sent again and applied once
//     (session.go); TestSameRecordTwiceInTheLog, TestForwardedProposalsAreAppliedOnce,
//     TestUnknownOutcome.
//   - A hung disk under live heartbeats elects nobody: heartbeats are withheld, then the
//     process ends (disk.go); TestHungLogLosesLeadership.
//   - A transfer waits for a peer that does not keep up, and refuses writes meanwhile: only a
//     peer that was just measured to be near is asked (members.go);
//     TestTransferToAStuckPeerIsRefused.
//   - A snapshot is refused while the last entry applied is not counted, as with a
//     configuration: entries are applied in batches, which count (fsm.go);
//     TestSnapshotBesideAConfiguration.
//   - The log is never truncated across runs shorter than the snapshot interval: the log
//     found at the start counts (compact.go); TestLogIsTruncatedAcrossShortRuns.
//   - AddVoter asks nobody how far the peer is: first without a vote, and promoted by its
//     measured lag (members.go); TestPromoteRefusesWhoLags.
//   - raft-wal takes any frame it cannot read for the end of the log, and checks the last
//     batch only: every batch is checked before it is opened (verify.go);
//     TestChangedByteIsFoundOrHarmless, TestTornTailIsRepaired.
//   - raft-wal does not sync what an earlier process had written: done at the start
//     (verify.go); TestEntryOfAKilledProcessIsMadeDurable.
//   - A failed append, rotation or sealing is not taken up again: reopened and mended
//     (logstore.go, segments.go); TestLogGoesOnAfterAFullDisk,
//     TestLogGoesOnAfterAFailedRotation, TestSealedTailIsTakenUp.
//   - bbolt sees no changed byte, and goes back to an older root in silence: term, vote and
//     the list of segments are sealed files in two copies (files.go), and raft-boltdb's
//     file is opened only when it is what was written last (boltstable.go);
//     TestSealedFileIsAtomic, TestSealSeesEveryByte, TestBoltFileNeverGoesBack.
//   - Term and configuration of a snapshot carry no checksum, and a damaged snapshot
//     ends in a panic: sealed, read before raft starts, older ones taken where the log
//     reaches back (snapstore.go, storage.go); TestOlderSnapshotIsUsedWhenTheNewestIsDamaged.
//   - A deposed leader ends leases that the new one keeps alive: a revoke is bound to its
//     term (lease.go); TestFrozenLeaderRevokesNoLivingLease, TestStaleLeaderRevokesNothing.
//   - A peer whose log is gone grants every vote, and one with an older log votes for less than it acknowledged: who returns
//     so has no part in elections and majorities until a leader has taken its vote away and had it learn (rejoin.go, watermark.go;
//     why that is right stands there); TestRejoin_StaleVoterCannotVote.
//   - A full disk fails the log: before that the leadership goes to a peer with room, or proposals are refused, and go on by
//     themselves (disk.go, diskspace.go); TestDiskNearlyFull, TestDiskSpace_FullLeaderTransfersLeadership,
//     TestDiskSpace_WritesRefusedWhenFollowersAreFull.
//
// # Another cluster takes the place of this one
//
// BeginCluster makes the directory of a peer that does not run the beginning of a new
// cluster: with what a snapshot holds (a restore), or with what ReadOffline finds on the
// last peer that is left of a majority that was lost. The leader of the new cluster seeks
// the peers of the one that it replaced (expect.go). One of them that runs is told. If its
// cluster agreed (Agree), or nothing can be lost by it (replaceprotocol.go), it notes that and ends with
// ErrReplaced through OnFatal; opened again, it puts its state aside, refuses those who have
// not heard yet, and is added and promoted (replace.go). Otherwise both clusters know of each
// other (ConflictingClusters), one of them is not to serve (MustYield), and an operator has the peers of
// either Follow the other. IDs that were removed stay removed.
//
// # Duties of the caller
//
// Open the Node, then either Bootstrap the first peer or have an existing peer
// AddNonvoter and Promote this one. Never let anything but the Node call Store.Apply
// or Store.Restore. Give an OnFatal that ends the process: after it was called the
// Node no longer promises progress. Close before exit, so that leadership is
// handed over and clients do not wait for an election.
package raftfsm
