// Package nodestream keeps exec, attach, port-forward and log streams between the API server and nodes open across
// certificate renewals, and makes a stream that breaks end with an error.
//
// Upstream's code does neither. Its transport closes every connection when the client certificate changes. It ends a log
// response normally when the node goes away. And client-go takes an SPDY connection that closes without an exit status for
// a success, which the API server's WebSocket translator then reports to kubectl as exit code 0.
package nodestream
