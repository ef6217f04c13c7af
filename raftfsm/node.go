package raftfsm

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Node is one peer: raft, its log and snapshots on disk, its peer port, and the store it applies to. It is
// a store.Proposer and a store.Leaser. All methods may be called from any goroutine.
type Node struct {
	env       *nodeEnv
	closeOnce sync.Once

	// Replication.
	storage  *raftStorage
	fsm      *fsm
	raft     *raftServer
	peers    *peerNetwork
	lead     *leadTracker
	detector *failureDetector

	// Writes, linearizable reads and leases.
	prop     *proposer
	confirms *confirmer
	reads    *reader
	leases   *lessor
	nudges   *nudger

	// Maintenance.
	members   *membership
	snapshots *snapshotter
	diskSpace *diskSpaceMonitor
	slowDisk  *slowDiskMonitor

	// Rejoining after this peer lost state.
	watermark *watermarkStore
	rejoin    *rejoiner

	// Replacing a cluster after a restore, and split brain.
	uptime     *uptimeTracker
	splitBrain *splitBrainResolver
	recruiter  *recruiter
}

// start runs what runs for the life of the Node.
func (n *Node) start() {
	n.env.wg.Go(func() { n.storage.disk.run(n.env.stop) })
	n.env.wg.Go(n.lead.run)
	n.env.wg.Go(n.detector.run)
	n.env.wg.Go(n.prop.run)
	n.env.wg.Go(n.reads.run)
	n.env.wg.Go(n.leases.run)
	n.env.wg.Go(n.leases.checkpoints)
	n.env.wg.Go(n.snapshots.run)
	n.env.wg.Go(n.members.announce)
	n.env.wg.Go(n.members.promoteWaiting)
	n.env.wg.Go(n.recruiter.run)
	n.env.wg.Go(n.uptime.run)
	n.env.wg.Go(n.rejoin.run)
	n.env.wg.Go(n.diskSpace.run)
	n.env.wg.Go(n.watermark.run)
}

// serve answers the peer RPC on one connection.
func (n *Node) serve(c net.Conn, from PeerID) {
	serveRPC(n.env.ctx, c, func(ctx context.Context, kind rpcKind, body []byte, done respond) {
		if n.fsm.isRemoved(from) { // the connection is older than the removal
			done(nil, ErrRemoved)
			return
		}
		switch kind {
		case rpcConfirm:
			done(nil, n.confirms.confirmHere(body))
		case rpcPropose:
			n.prop.forwardedHere(from, body, done)
		case rpcStatus:
			st := n.fullState()
			st.Seen, st.SeenIn = n.watermark.progressOf(from)
			done(json.Marshal(st))
		case rpcReadIndex:
			if index, ok := n.confirms.indexConfirmedBy(from, body); ok {
				n.nudges.onReadIndex(from, index)
				done(binary.BigEndian.AppendUint64(nil, index), nil)
				return
			}
			go func() {
				ctx, cancel := context.WithTimeout(ctx, n.env.cfg.RequestTimeout)
				defer cancel()
				index, err := n.confirms.index(ctx)
				n.nudges.onReadIndex(from, index)
				done(binary.BigEndian.AppendUint64(nil, index), err)
			}()
		case rpcLease:
			go func() { done(n.leases.serveLease(ctx, body)) }()
		case rpcMember:
			go func() { done(nil, n.members.serveMember(ctx, body)) }()
		case rpcTakeIn:
			go func() { done(n.members.admitLearner(ctx, from)) }()
		case rpcExchange:
			go func() { done(n.serveExchange(body)) }()
		case rpcSeek:
			n.members.requestSeek()
			done(nil, nil)
		default:
			done(nil, fmt.Errorf("call of kind %d %s", kind, unknownCall))
		}
	})
}

// tryElsewhere tells whether a call that may be repeated failed for want of a leader.
func tryElsewhere(err error) bool {
	var re *rpcError
	switch {
	case errors.As(err, &re):
		return re.code == codeNotLeader || re.code == codeNotReady || re.code == codeUnknown
	case errors.Is(err, errNotReady), errors.Is(err, errConnLost), nothingDone(err), errors.Is(err, raft.ErrLeadershipLost):
		return true
	}
	return false
}

// Errors of this package that keep their identity across the peer RPC.
var namedErrors = []error{ErrNameTaken, ErrNotMember, ErrLagging, ErrQuorum, ErrRemoved, ErrNotStarted, ErrUnhealthy, ErrAddressTaken, ErrNotLearner, ErrTooManyLearners, ErrReplaced}

// codeNamed+i is namedErrors[i].
const codeNamed rpcCode = 64

func encodeRPCError(err error) []byte {
	var re *rpcError
	switch {
	case errors.As(err, &re):
		return append([]byte{byte(re.code)}, re.text...)
	case errors.Is(err, raft.ErrNotLeader):
		return append([]byte{byte(codeNotLeader)}, err.Error()...)
	case errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, errNotReady):
		return append([]byte{byte(codeNotReady)}, err.Error()...)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
		return append([]byte{byte(codeUnknown)}, err.Error()...)
	}
	for i, e := range namedErrors {
		if errors.Is(err, e) {
			return append([]byte{byte(codeNamed) + byte(i)}, err.Error()...)
		}
	}
	if st, ok := status.FromError(err); ok {
		return append([]byte{byte(codeGRPC), byte(st.Code())}, st.Message()...)
	}
	return append([]byte{byte(codeOther)}, err.Error()...)
}

// decoded gives an error of the other side its identity back.
func decodeRPCError(code rpcCode, text string) error {
	if code == codeGRPC && text != "" {
		return status.Error(codes.Code(text[0]), text[1:])
	}
	if i := int(code) - int(codeNamed); i >= 0 && i < len(namedErrors) {
		return &namedError{namedErrors[i], text}
	}
	return &rpcError{code, text}
}

type namedError struct {
	is   error
	text string
}

func (e *namedError) Error() string { return e.text }
func (e *namedError) Unwrap() error { return e.is }

// Close stops this peer: it takes no more proposals, hands the leadership over if it has it (for at most a
// few hundred milliseconds), and releases port and files. Calls that wait get ErrStopped, or an unknown outcome.
func (n *Node) Close() error {
	n.closeOnce.Do(n.shutdown)
	return nil
}

// HandOver gives the leadership to another peer if this one has it and there is
// another. Nothing else of this peer ends: Close does that.
func (n *Node) HandOver(ctx context.Context) error {
	if n.raft.State() != raft.Leader || len(n.Members()) < 2 {
		return nil
	}
	return n.members.transferHere(ctx, 0)
}

func (n *Node) shutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), min(n.env.cfg.ElectionTimeout, time.Second)+time.Second) // within what systemd gives a stop
	if err := n.HandOver(ctx); err != nil {
		n.env.log.Warn("stopping without handing the leadership over", "error", err)
	}
	cancel()
	n.prop.close()
	close(n.env.stop)
	n.env.cancel()
	n.lead.close()
	down := make(chan error, 1)
	go func() { down <- n.raft.Shutdown().Error() }()
	n.peers.streams.cancel() // nothing new comes in while raft ends
	select {
	case err := <-down:
		if err != nil {
			n.env.log.Warn("raft did not shut down cleanly", "error", err)
		}
	case <-time.After(shutdownFor):
		n.env.log.Error("raft did not shut down: a call to the disk hangs; the files stay open until the process ends", "waited", shutdownFor)
		n.peers.closeAll()
		return
	}
	n.peers.closeAll()
	n.env.wg.Wait()
	if !n.storage.logs.close(shutdownFor) {
		n.env.log.Error("a write of the raft log hangs; the files stay open until the process ends", "waited", shutdownFor)
		return
	}
	n.watermark.advanceIfPeerActive()
	n.env.metrics.unregister(n.env.cfg.Registerer)
	n.storage.closeFiles()
}

// unknownCall ends the answer to a call of a newer version.
const unknownCall = "is not known to this version"

const shutdownFor = 10 * time.Second
