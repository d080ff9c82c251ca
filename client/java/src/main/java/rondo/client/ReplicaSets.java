package rondo.client;

import java.util.HashSet;
import java.util.Set;
import java.util.function.IntToLongFunction;

/**
 * The distinct sets of members that replicate the keys of a feed.
 *
 * <p>Every majority of a set includes a working member if at most N/2 of the set fail. The rule applies to each set,
 * not to the cluster, because a rack of many members holds one replica of each key.
 */
final class ReplicaSets {
    private final Set<Set<Integer>> sets = new HashSet<>();

    /** Takes the upper halves of the first and the last token. */
    ReplicaSets(Topology topology, int copies, long first, long last) {
        for (int vnode = topology.vnode(first); vnode <= topology.vnode(last); vnode++) {
            sets.add(Set.copyOf(topology.preferenceList(vnode).subList(0, copies)));
        }
    }

    /** True if a feed can do without these members. */
    boolean tolerate(Set<Integer> leftOut) {
        return leftOut.isEmpty() || reached(member -> leftOut.contains(member) ? 0 : 1) > 0;
    }

    /** Returns the highest progress that all but N/2 members of every set have made. */
    long reached(IntToLongFunction progress) {
        long lowest = Long.MAX_VALUE;
        for (Set<Integer> set : sets) {
            long[] values = set.stream().mapToLong(progress::applyAsLong).sorted().toArray();
            lowest = Math.min(lowest, values[values.length / 2]);
        }
        return lowest;
    }
}
