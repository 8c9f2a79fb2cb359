package store

// MinPhysical returns where the commit log begins.
func (s *Store) MinPhysical() int64 { return s.log.minOffset() }

// MaxPhysical returns where the commit log ends.
func (s *Store) MaxPhysical() int64 { return s.log.writeOffset.Load() }

// LastStoreTime returns the store time of the last message that was appended or
// recovered, ms.
func (s *Store) LastStoreTime() int64 {
	_, t := s.log.position()
	return t
}
