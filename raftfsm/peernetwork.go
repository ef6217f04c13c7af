package raftfsm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
)

// peerNetwork owns the peer port and the connections to other peers, for both Raft and the peer RPC.
type peerNetwork struct {
	env  *nodeEnv
	fsm  *fsm
	raft *raftServer

	rpc                *rpcPeers
	streams            *streams    // set by listen
	trans              *transport  // set by Node.startRaft
	removedFromCluster atomic.Bool // another peer reported that this one was removed
}

func newPeerNetwork(env *nodeEnv, state *fsm, server *raftServer) *peerNetwork {
	pn := &peerNetwork{env: env, fsm: state, raft: server}
	pn.rpc = &rpcPeers{dial: pn.dialRPC}
	return pn
}

// closeAfterFailedOpen closes whatever a failed Open has opened.
func (pn *peerNetwork) closeAfterFailedOpen() {
	if pn.streams != nil {
		pn.streams.close()
	}
	if pn.trans != nil {
		pn.trans.Close()
	}
}

func (pn *peerNetwork) queryPeerState(ctx context.Context, id PeerID) (peerState, error) {
	var st peerState
	b, err := pn.rpc.call(ctx, id, classControl, rpcStatus, nil)
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(b, &st); err != nil {
		return st, fmt.Errorf("decode the status of peer %v: %w", id, err)
	}
	return st, nil
}

// listen binds the peer port. Connections wait until the caller calls pn.streams.begin. The parameter left holds the IDs
// of the clusters that this peer has left and must not rejoin.
func (pn *peerNetwork) listen(left []uint64, serve func(net.Conn, PeerID), onReplace func(PeerID, net.Addr, replaceRequest) (replaceResponse, error)) error {
	ln, err := net.Listen("tcp", pn.env.cfg.ListenPeer)
	if err != nil {
		if errors.Is(err, syscall.EADDRINUSE) {
			_, port, _ := net.SplitHostPort(pn.env.cfg.ListenPeer)
			return fmt.Errorf("listen for peers: %w: another program has the port; see which with `ss -ltnp sport = :%s`, and stop it", err, port)
		}
		return fmt.Errorf("listen for peers on %s: %w", pn.env.cfg.ListenPeer, err)
	}
	pn.streams = &streams{
		self: pn.env.id, tls: pn.env.cfg.TLS, faults: pn.env.cfg.faults, log: pn.env.log, ln: ln, advertise: pn.env.cfg.AdvertisePeer,
		cluster: pn.fsm.clusterID, left: left, admit: pn.admitConnection, removed: pn.onRemovedFromCluster, claimed: onReplace, rpc: serve, roster: pn.serveRoster, metrics: pn.env.metrics,
		alternates: pn.env.cfg.AlternateAddresses,
	}
	pn.streams.prepare()
	return nil
}

// admitConnection returns the hello code for an incoming connection from a peer whose certificate is already verified.
func (pn *peerNetwork) admitConnection(from PeerID) byte {
	if pn.fsm.isRemoved(from) {
		return helloRemoved
	}
	servers := pn.raft.GetConfiguration().Configuration().Servers
	if len(servers) == 0 {
		return helloOK // This peer is waiting to be added and knows no members yet.
	}
	for _, s := range servers {
		if string(s.ID) == from.String() {
			return helloOK
		}
	}
	if _, self := pn.raft.server(pn.env.id); !self {
		return helloOK // The local configuration is outdated.
	}
	return helloUnknown
}

func (pn *peerNetwork) dialRPC(ctx context.Context, id PeerID) (net.Conn, error) {
	s, ok := pn.raft.server(id)
	if !ok {
		return nil, fmt.Errorf("peer %v: %w", id, ErrNotMember)
	}
	return pn.streams.dial(ctx, id, string(s.Address), protoRPC)
}

// onRemovedFromCluster is called when another peer reports that this one is no longer a member.
func (pn *peerNetwork) onRemovedFromCluster() {
	if pn.removedFromCluster.CompareAndSwap(false, true) {
		pn.env.fatal(ErrRemoved)
	}
}

// closeAll closes the port and every connection.
func (pn *peerNetwork) closeAll() {
	pn.trans.Close()
	pn.rpc.close()
	pn.streams.close()
}
