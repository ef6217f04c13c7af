package apiserver

// DefaultServiceCIDR is the default IPv4 range of Service addresses.
//
// Deprecated: Use networks.Default, which has the defaults of both IP families.
const DefaultServiceCIDR = "10.96.0.0/16"
