package memapi

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
)

// restoreHistory describes the restores of etcd.
type restoreHistory struct {
	restores int
	// restoredAt is the version after the last restore, and lead is what the resourceVersions since then add to theirs.
	restoredAt uint64
	lead       int
}

// Version returns the version of the last change.
func (s *Server) Version() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.version
}

// Since returns the changes of a resource after a version.
func (s *Server) Since(resource string, version uint64) []Change {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resources[resource].since(version)
}

func (r *resource) since(version uint64) []Change {
	from, _ := slices.BinarySearchFunc(r.changes, version+1, func(c Change, v uint64) int { return cmp.Compare(c.Version, v) })
	return slices.Clip(r.changes[from:])
}

// At returns the objects that a resource had at a version, by key.
func (s *Server) At(resource string, version uint64) map[string]Object {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.resources[resource].at(version)
}

func (r *resource) at(version uint64) map[string]Object {
	objects := maps.Clone(r.objects)
	for _, c := range slices.Backward(r.since(version)) {
		if objects[c.Key] = c.Was; c.Was == nil {
			delete(objects, c.Key)
		}
	}
	return objects
}

// FallBehind makes the lists that accept any version lack the last n changes, as those from a server's cache may.
func (s *Server) FallBehind(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lag = n
}

// Restore sets all objects back to their state at a version, and ends all watches. The resourceVersions of later
// changes are lower than some that clients have seen, or with bump higher than all. The version must not be from
// before the last restore.
func (s *Server) Restore(version uint64, bump bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.resources)) {
		r := s.resources[name]
		old := r.at(version)
		for _, c := range r.since(version) {
			s.record(r, c.Key, old[c.Key])
		}
		r.wakeWatches()
	}
	s.past.restores++
	s.past.restoredAt = s.version
	if bump {
		s.past.lead += 1000
	} else {
		s.past.lead -= int(s.version - version)
	}
}

// resourceVersion returns a version as clients see it. Its last digit counts the restores, so that none is used twice.
func (s *Server) resourceVersion(version uint64) string {
	return strconv.Itoa((int(version)+s.past.lead)*10 + s.past.restores%10)
}

// parseResourceVersion returns the version that a resourceVersion stands for. ok is false if it is from before the
// last restore.
func (s *Server) parseResourceVersion(text string) (version uint64, ok bool) {
	n, err := strconv.Atoi(text)
	return uint64(n/10 - s.past.lead), err == nil && n%10 == s.past.restores%10
}
