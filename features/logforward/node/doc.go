// Package node forwards container logs to the site's syslog server.
//
// The log files are the only queue. The forwarder reads a batch, sends it, and advances its positions when the server's
// host has acknowledged it. A slow or dead server therefore costs neither memory nor the pods' time.
//
// A file is identified by its container and its first bytes, so its position stays valid when it is rotated, or moved
// to the logs of ended containers. docs/operate/log-forwarding.md describes the messages and what can be lost.
package node
