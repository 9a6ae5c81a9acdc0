// Package journal keeps a node's [lessee.Entry] records in a bbolt file, the
// real [lessee.Disk].
//
// The file has two buckets. "entries" has one record per address: the key is the address in 4 or 16 bytes
// (netip.Addr.MarshalBinary), and the value is the entry as JSON. "meta" holds the format version of the
// records, the UID of the node that they belong to, and a checksum of the records (key "tally"), which each
// write updates. An entry that an earlier release has written gets the name of its phase when it is read.
//
// bbolt writes a transaction with its checksum and syncs it before it returns. So a finished write survives a
// crash of the process and of the node, and an unfinished write has no effect. bbolt does not protect against
// a disk that reports a sync too early, or against damaged sectors. Therefore [Open] reads the whole file,
// verifies the checksum of the records, and copies the entries to a new file. It sets a damaged file aside by
// renaming it. One kind of damage stays unnoticed: if the newer of the two root pages is damaged, bbolt uses
// the older page, and the last write is lost.
//
// The journal also opens on a disk that is full or read-only, so that an agent can start there, and let pods end.
package journal
