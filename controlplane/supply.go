package controlplane

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/supply"
)

// openSupply prepares this peer's part of the supply, and of upgrades from it.
func (p *Peer) openSupply() {
	shelf, err := supply.OpenShelf(filepath.Join(p.cfg.StateDir, "supply"), p.cfg.SupplyLimit.Bytes())
	if err != nil { // the cluster is worth more than one copy of its packages
		p.log.Error("the directory of the supply cannot be used", "err", err)
	}
	p.records = records.Store{Local: p.store, Proposer: p.writes}
	p.toPeers = &http.Client{Transport: &http.Transport{DialTLSContext: p.dialPeer, IdleConnTimeout: 10 * time.Second}}
	p.supply = &supply.Keeper{Name: p.id.Name, Shelf: shelf, Records: p.records, Others: p.otherPeers, Needs: p.needs, Keep: time.Duration(p.cfg.SupplyKeep),
		ClusterID: upgraded{p}.ID, Log: p.log}
	p.upgrades = &upgrade.Keeper{Records: p.records, Supply: p.supply, Cluster: upgraded{p}, Log: p.log}
}

func (p *Peer) otherPeers() (peers []supply.Peer, voter bool) {
	for _, m := range p.node.Members() {
		if m.ID == p.node.ID() {
			voter = m.Voter
		} else if len(m.APIURLs) > 0 && !p.id.Alone {
			peers = append(peers, supply.Peer{Name: m.Name, Voter: m.Voter, Client: supply.Client{HTTP: p.toPeers, URL: m.APIURLs[0]}})
		}
	}
	return peers, voter
}

// dialPeer connects to another peer's API with the API server's kubelet client certificate, which has administrator
// rights.
func (p *Peer) dialPeer(ctx context.Context, network, address string) (net.Conn, error) {
	ca, err := p.pki.Authority()
	if err != nil {
		return nil, err
	}
	files := p.pki.KubeletClient()
	own, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	c := tls.Client(lively{raw}, &tls.Config{RootCAs: ca.Pool(), ServerName: pki.ServerName, Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS12})
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return c, nil
}

// lively is a connection with no overall deadline. It fails when no data has been transferred for idleTimeout.
type lively struct{ net.Conn }

// stillFor is longer than a slow disk needs to flush a large blob.
const stillFor = 2 * time.Minute

func (c lively) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stillFor)) // Read reports a broken connection
	return c.Conn.Read(p)
}

func (c lively) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stillFor))
	return c.Conn.Write(p)
}

// cached returns a client, and all nodes and pods from the API server's informer caches.
func (p *Peer) cached() (kubernetes.Interface, []*v1.Node, []*v1.Pod, error) {
	kube, err := p.client()
	if err != nil {
		return nil, nil, nil, err
	}
	p.mu.Lock()
	core := p.api.Informers().Core().V1()
	p.mu.Unlock()
	if !core.Nodes().Informer().HasSynced() || !core.Pods().Informer().HasSynced() {
		return nil, nil, nil, errors.New("this peer has not synced its node and pod caches yet")
	}
	nodes, err := core.Nodes().Lister().List(labels.Everything())
	pods, podsErr := core.Pods().Lister().List(labels.Everything())
	return kube, nodes, pods, errors.Join(err, podsErr)
}
