package rondo.client;

import static rondo.client.AllTests.expect;

import java.util.Arrays;
import java.util.List;
import java.util.stream.IntStream;
import rondo.client.SiteChoice.Report;

/** The rules by which a client chooses its site. */
final class SiteChoiceTests {
    private static final SiteFields.TermFacts NO_FACTS = new SiteFields.TermFacts(0, false, null);

    public void theStartChoosesThePrimaryOfTheFirstSitesFamily() {
        expect(0, chosen(primary(1, 0, 2L), standby(2, 0, 1L)));
        expect(1, chosen(standby(1, 1, 2L), primary(2, 1, 1L)));
        expect(1, chosen(primary(1, 0), primary(2, 1, 1L)));
        expect(1, chosen(standby(1, 0), primary(2, 1, 1L), primary(3, 1, 1L)));
        expect(1, chosen(primary(1, 0), primary(3, 2, 2L), standby(2, 1, 1L)));
        expect(0, chosen(standby(1, 0, 9L), primary(2, 5, 8L)));
    }

    public void withoutTheFirstSiteTheStartAvoidsAClusterThatNeverHadALink() {
        expect(1, chosen(null, standby(2, 0, 1L)));
        expect(-1, chosen(null, primary(2, 0)));
    }

    public void theChoiceDoesNotReturnToAFormerPrimary() {
        Report former = primary(1, 0, 2L);
        SiteChoice choice = startWith(former, standby(2, 0, 1L));
        expect(List.of(false, true), List.of(probe(choice, 0, null), probe(choice, 1, primary(2, 1, 1L))));
        Report lagging = report(2, 9, standby(2, 0, 1L).fields());
        expect(false, probe(choice, 0, former) || probe(choice, 1, lagging) || probe(choice, 1, null)
                || probe(choice, 0, former));
    }

    public void theFamilyIsBounded() {
        SiteChoice choice = startWith(primary(1, 0), null);
        IntStream.range(2, 2 * Limits.FAMILY_MAX).forEach(cluster -> probe(choice, 1, standby(cluster, 0, 1L)));
        expect(Limits.FAMILY_MAX, choice.family.size());
    }

    public void siteFieldsAreValidOnlyIfComplete() {
        byte[] end = SiteTests.helloEnd(SiteFields.PAUSED, 3, 8);
        SiteFields complete = new SiteFields(true, 3, Stay.VALID_AT_ALL_SITES + 3000, List.of(8L), NO_FACTS);
        for (int length = 0; length <= end.length; length++) {
            SiteFields found;
            try {
                found = SiteFields.decode(new Decoder(end, 0, length));
            } catch (Decoder.Malformed incomplete) {
                found = null;
            }
            expect(length == end.length ? complete : null, found);
        }
    }

    private static int chosen(Report... reports) {
        SiteChoice choice = startWith(reports);
        return choice.current == null ? -1 : choice.sites.indexOf(choice.current);
    }

    private static SiteChoice startWith(Report... reports) {
        var choice = new SiteChoice(
                IntStream.range(0, reports.length).mapToObj(site -> List.of(new Address("s", site))).toList());
        IntStream.range(0, reports.length).forEach(site -> probe(choice, site, reports[site]));
        choice.start();
        return choice;
    }

    private static boolean probe(SiteChoice choice, int site, Report report) {
        return choice.onProbe(choice.sites.get(site), report);
    }

    private static Report primary(long cluster, int term, Long... related) {
        return report(cluster, 10, new SiteFields(true, term, 0, Arrays.asList(related), NO_FACTS));
    }

    private static Report standby(long cluster, int term, Long... related) {
        return report(cluster, 10, new SiteFields(false, term, 0, Arrays.asList(related), NO_FACTS));
    }

    private static Report report(long cluster, long epoch, SiteFields fields) {
        Encoder out = new Encoder();
        ScriptedNode.topology(out, epoch, "m:" + cluster, 1);
        try {
            return new Report(cluster, new Topology(new Decoder(out.array, 0, out.size)), null, fields);
        } catch (Decoder.Malformed impossible) {
            throw new AssertionError(impossible);
        }
    }
}
