//! Which local layers are likely to be earlier versions of a new one.

use std::cmp::Reverse;

/// A smaller layer is sent whole.
const SIZE_MIN: u64 = 128 << 10;
/// The sender reads all of a base, so it must not be much larger than the layer. A much smaller one saves little.
const SIZE_RATIO_MAX: u64 = 8;
const BASES_MAX: usize = 3;

/// An uncompressed layer of an image.
#[derive(Clone, Copy, Debug)]
pub struct Layer<'a> {
    pub size: u64,
    /// From the bottom.
    pub position: usize,
    /// From the image's history; may be empty.
    pub instruction: &'a str,
}

/// A layer of a local image.
#[derive(Clone, Debug)]
pub struct Candidate<'a, T> {
    pub layer: Layer<'a>,
    /// Its image's place among the service's earlier images, oldest first.
    pub version: Option<usize>,
    /// When its image arrived.
    pub added: i64,
    pub base: T,
}

/// The bases to try for `new`, best first.
pub fn choose_bases<T: Clone>(new: &Layer<'_>, candidates: &[Candidate<'_, T>]) -> Vec<T> {
    if new.size < SIZE_MIN {
        return Vec::new();
    }
    let rank = |candidate: &Candidate<'_, T>| {
        let old = &candidate.layer;
        let same_instruction = !new.instruction.is_empty() && old.instruction == new.instruction;
        let same_position = old.position == new.position;
        let same_service = candidate.version.is_some();
        let distance = old.size.abs_diff(new.size);
        let similar_size = distance <= new.size / 16;
        // The classic builder's instructions change with the files.
        let related = same_service || similar_size && (same_instruction || same_position);
        let fits = old.size.max(new.size) / SIZE_RATIO_MAX <= old.size.min(new.size);
        let image = (candidate.version, candidate.added);
        (related && fits).then_some((
            same_service,
            same_instruction,
            image,
            similar_size,
            same_position,
            Reverse(distance),
        ))
    };
    let ranked = candidates
        .iter()
        .filter_map(|candidate| Some((rank(candidate)?, &candidate.base)));
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| Reverse(*rank));
    ranked
        .into_iter()
        .take(BASES_MAX)
        .map(|(_, base)| base.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: Layer = Layer {
        size: 100 << 20,
        position: 2,
        instruction: "COPY . .",
    };

    fn candidate(layer: Layer<'static>, version: Option<usize>, added: i64) -> Candidate<'static, i64> {
        Candidate {
            layer,
            version,
            added,
            base: added,
        }
    }

    #[test]
    fn the_previous_version_comes_first() {
        let other_step = Layer {
            instruction: "RUN make",
            position: 1,
            ..NEW
        };
        let mut all = vec![
            candidate(NEW, Some(0), 2),
            candidate(
                Layer {
                    size: NEW.size + 512,
                    ..NEW
                },
                Some(1),
                3,
            ),
            candidate(NEW, None, 4),
            candidate(other_step, Some(1), 5),
        ];
        assert_eq!(choose_bases(&NEW, &all), [3, 2, 5]);
        // After a rollback.
        all.push(candidate(NEW, Some(2), 1));
        assert_eq!(choose_bases(&NEW, &all), [1, 3, 2]);
    }

    #[test]
    fn unrelated_oversized_and_tiny_layers_are_no_bases() {
        let tiny = Layer { size: 4096, ..NEW };
        let all = [
            candidate(
                Layer {
                    size: 50 << 20,
                    ..NEW
                },
                None,
                1,
            ),
            candidate(Layer { size: 1 << 30, ..NEW }, Some(2), 2),
            candidate(tiny, Some(2), 3),
            candidate(NEW, None, 4),
        ];
        assert_eq!(choose_bases(&NEW, &all), [4]);
        assert!(choose_bases(&tiny, &all).is_empty());
    }
}
