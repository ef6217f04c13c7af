// Package podlogs has what the peers and the nodes share to search the logs of living and ended containers.
//
// A node keeps the files of ended containers, and asks a peer to which namespace and workloads each pod belongs. A peer
// authorizes a search, asks all nodes for one [Page], and merges their answers. Package podlogsapi is the users' side.
package podlogs
