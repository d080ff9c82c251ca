package rondo.client;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** The client's copy of the ring (sections 4 and 8 of docs/spec/wire.md). */
final class Topology {
    /** A node. It has 0 shards and an empty address while these are not known. */
    record Member(long id, int shards, String name, String rack, String address) {}

    record KeyspaceInfo(int replicas, int policy, long ttlMax) {
        boolean isLastWriteWins() {
            return policy == 1;
        }

        boolean hasRegisters() {
            return policy == 3;
        }
    }

    final long epoch;
    final List<Member> members = new ArrayList<>();
    final Map<String, KeyspaceInfo> keyspaces = new HashMap<>();
    /** The sum over all members. */
    final int shards;
    private final int bits;
    /** The number of bits that splits have added. They do not select the shard. */
    final int split;
    private final int[] owners;

    Topology(Decoder in) throws Decoder.Malformed {
        epoch = in.u64();
        bits = in.u16();
        int memberCount = in.u16();
        int keyspaceCount = in.u16();
        split = in.u8();
        in.skip(17);
        Decoder.require(split < bits && bits <= 16, "the number of vnodes is invalid");
        while (members.size() < memberCount) {
            // The shards are followed by flags, which routing does not use.
            members.add(new Member(in.u32(), (int) in.u32() & 0xFFFF, in.text(), in.text(), in.text()));
        }
        shards = members.stream().mapToInt(member -> Math.max(member.shards(), 1)).sum();
        for (int i = 0; i < keyspaceCount; i++) {
            int replicas = in.u8();
            in.skip(3);
            int policy = in.u8();
            String name = in.text();
            in.skip(8);
            keyspaces.put(name, new KeyspaceInfo(replicas, policy, in.u64()));
        }
        owners = new int[1 << bits];
        for (int vnode = 0; vnode < owners.length; vnode++) {
            owners[vnode] = in.u16();
            Decoder.require(owners[vnode] < memberCount, "the owner of a vnode is not a member");
        }
    }

    /** True if this is newer than {@code old}, or differs within one epoch and knows at least as many addresses. */
    boolean supersedes(Topology old) {
        if (epoch != old.epoch) {
            return epoch > old.epoch;
        }
        return known() >= old.known() && !(members.equals(old.members) && keyspaces.equals(old.keyspaces));
    }

    /** True if both topologies store each key at the same shards. */
    boolean hasSameRing(Topology other) {
        return Arrays.equals(owners, other.owners) && layout().equals(other.layout());
    }

    /** Takes the upper half of a token. */
    int vnode(long token) {
        return (int) (token >>> 64 - bits);
    }

    /** Returns indices of members. The first N store the keys of the vnode. */
    List<Integer> preferenceList(int vnode) {
        List<Integer> first = new ArrayList<>();
        List<Integer> skipped = new ArrayList<>();
        boolean[] isSeen = new boolean[members.size()];
        Set<String> racks = new HashSet<>();
        for (int step = 0; step < owners.length && first.size() + skipped.size() < members.size(); step++) {
            int owner = owners[(vnode + step) % owners.length];
            if (!isSeen[owner]) {
                isSeen[owner] = true;
                (racks.add(members.get(owner).rack) ? first : skipped).add(owner);
            }
        }
        first.addAll(skipped);
        return first.subList(0, Math.min(first.size(), Limits.REPLICAS_MAX));
    }

    private long known() {
        return members.stream().filter(member -> member.shards != 0 && !member.address.isEmpty()).count();
    }

    private List<Member> layout() {
        return members.stream().map(member -> new Member(member.id, member.shards, "", member.rack, "")).toList();
    }
}
