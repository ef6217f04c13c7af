// Package jointoken reads join tokens from arguments, files and standard input, and implements pre-shared tokens.
//
// A token that a cluster issues contains the hash of the cluster's CA, by which the joining host authenticates the
// cluster. A pre-shared token, tripod1.ROLE.ID.SECRET, is made before the CA exists and has no hash. The joining host
// therefore first asks a peer for the hash, and accepts it only with an HMAC that is keyed with the token's secret. The
// secret itself is sent only after the server has shown a certificate of that CA.
package jointoken
