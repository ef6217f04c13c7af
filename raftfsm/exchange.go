package raftfsm

import (
	"context"
	"errors"
	"strings"
)

// Exchange sends a message of at most 8 MiB to Config.OnExchange of the member at addr (host:port), and returns the
// reply. It needs no quorum, and uses a new connection on which both members are authenticated by their IDs. The error is
// errors.ErrUnsupported if the member has no handler.
func (n *Node) Exchange(ctx context.Context, member PeerID, addr string, message []byte) ([]byte, error) {
	conn, err := n.peers.streams.dial(ctx, member, addr, protoRPC)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := newRPCConn(conn).call(ctx, rpcExchange, message)
	if err != nil && strings.Contains(err.Error(), unknownCall) {
		return nil, errors.ErrUnsupported
	}
	return reply, err
}

func (n *Node) serveExchange(message []byte) ([]byte, error) {
	if n.env.cfg.OnExchange == nil {
		return nil, errors.New("the exchange call " + unknownCall)
	}
	return n.env.cfg.OnExchange(message)
}
