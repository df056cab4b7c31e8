//! How full the volumes of a broker are, and which of them new replicas fill.

use tanist_model::failover::observation::LogDirsReading;

/// The log directories of a broker and their volumes. A planner adds and removes replicas here to
/// predict how full the volumes get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Disks {
    dirs: Vec<LogDir>,
    volumes: Vec<Volume>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LogDir {
    /// The index of the directory's volume in `Disks::volumes`. `None` if the broker does not
    /// report the volume.
    volume: Option<usize>,
    replicas: usize,
    takes_replicas: bool,
}

/// The total and the used bytes of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Volume {
    pub total: u64,
    pub used: u64,
}

impl Volume {
    /// Returns the free bytes, or 0 if a plan has overfilled the volume.
    pub fn free(self) -> u64 {
        self.total.saturating_sub(self.used)
    }

    /// Returns how full the volume is, rounded down. It can exceed 100 if a plan overfills it.
    pub fn percent(self) -> u16 {
        u16::try_from(self.used.saturating_mul(100) / self.total.max(1)).unwrap_or(u16::MAX)
    }
}

impl Disks {
    /// Returns `None` if the broker reports no volume.
    pub(super) fn new(reading: &LogDirsReading) -> Option<Self> {
        let mut disks = Self {
            dirs: Vec::new(),
            volumes: Vec::new(),
        };
        let mut known: Vec<(u64, u64)> = Vec::new();
        for dir in &reading.dirs {
            let bytes = dir
                .volume_bytes
                .filter(|(total, _)| !dir.offline && *total != 0);

            // Directories on the same volume report the same bytes.
            let mut volume = bytes.and_then(|bytes| known.iter().position(|other| *other == bytes));
            if volume.is_none()
                && let Some((total, free)) = bytes
            {
                volume = Some(disks.volumes.len());
                known.push((total, free));
                disks.volumes.push(Volume {
                    total,
                    used: total.saturating_sub(free),
                });
            }

            let takes_replicas = !dir.offline && dir.cordoned != Some(true);
            disks.dirs.push(LogDir {
                volume,
                replicas: 0,
                takes_replicas,
            });
        }

        for dir in reading.replica_dirs.values() {
            if let Some(dir) = disks.dirs.get_mut(*dir) {
                dir.replicas += 1;
            }
        }

        (!disks.volumes.is_empty()).then_some(disks)
    }

    /// Returns each volume once, even if several directories share it. The list is never empty.
    pub fn volumes(&self) -> &[Volume] {
        &self.volumes
    }

    /// Returns the index of the volume that contains the log directory with the index `dir`.
    pub fn volume_of(&self, dir: usize) -> Option<usize> {
        self.dirs.get(dir)?.volume
    }

    /// Returns the volume of the directory at this position.
    pub(super) fn volume(&self, dir: usize) -> Option<Volume> {
        self.volumes.get(self.dirs.get(dir)?.volume?).copied()
    }

    /// Returns how full the fullest volume is, in percent.
    pub fn percent(&self) -> u16 {
        self.volumes
            .iter()
            .map(|volume| volume.percent())
            .max()
            .unwrap_or(0)
    }

    /// Adds a replica where Kafka would create it, and returns the position of that directory.
    /// Kafka chooses the one with the fewest replicas, however full it is
    /// (`LogManager.nextLogDirs`).
    pub fn add(&mut self, bytes: u64) -> Option<usize> {
        let (position, _) = self
            .dirs
            .iter()
            .enumerate()
            .filter(|(_, dir)| dir.takes_replicas)
            .min_by_key(|&(position, dir)| {
                // If several directories have equally few replicas, assume the worst choice: one
                // with an unknown volume, or else the one with the least free space.
                let volume = self.volume(position);
                let free = volume.map_or(0, Volume::free);
                (dir.replicas, volume.is_some(), free, position)
            })?;

        let dir = self.dirs.get_mut(position)?;
        dir.replicas += 1;
        if let Some(volume) = dir.volume.and_then(|volume| self.volumes.get_mut(volume)) {
            volume.used = volume.used.saturating_add(bytes);
        }

        Some(position)
    }

    /// Removes a replica from the directory at this position.
    pub fn remove(&mut self, dir: usize, bytes: u64) {
        let Some(dir) = self.dirs.get_mut(dir) else {
            return;
        };

        // The count can be 0 already, because replicas are counted only if the broker has several
        // directories.
        dir.replicas = dir.replicas.saturating_sub(1);
        if let Some(volume) = dir.volume.and_then(|volume| self.volumes.get_mut(volume)) {
            volume.used = volume.used.saturating_sub(bytes);
        }
    }

    /// Returns how many bytes of new replicas fit before a volume is fuller than `percent_max`, if
    /// all replicas have the same size. Counts at most `replicas_max` of them.
    pub fn room(mut self, replica_bytes: u64, percent_max: u8, replicas_max: usize) -> u64 {
        let mut room = 0_u64;
        for _ in 0..replicas_max {
            let volume = self.add(replica_bytes).and_then(|dir| self.volume(dir));
            if volume.is_none_or(|volume| volume.percent() > u16::from(percent_max)) {
                break;
            }
            room = room.saturating_add(replica_bytes);
        }
        room
    }
}
