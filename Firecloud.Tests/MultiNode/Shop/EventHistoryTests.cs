using Xunit;

namespace Firecloud.Tests.MultiNode.Shop;

/// <summary>Adds one fault at a time to a correct history. Each fault violates exactly one rule of the checker.</summary>
public sealed class EventHistoryTests
{
    private static readonly JournalEvent A1 = new("a", 1, new ItemAdded(1, 1, 1));
    private static readonly JournalEvent A2 = new("a", 2, new ItemAdded(2, 1, 2));
    private static readonly JournalEvent A3 = new("a", 3, new ItemAdded(2, 2, 2));
    private static readonly JournalEvent B1 = new("b", 1, new ItemAdded(3, 1, 1));
    private static readonly JournalEvent Fork = new("a", 1, new ItemAdded(4, 1, 1));

    private readonly EventHistory _history = new();

    public EventHistoryTests() => _history.Acknowledged.Enqueue((0, A1));

    [Fact]
    public void Checker_accepts_an_unacknowledged_write_that_is_complete_or_absent()
    {
        _history.Recoveries.Enqueue(new EntityRecovery("a", 1, [A1.Item]));
        Assert.Empty(_history.CheckJournal([A1]));
        Assert.Empty(_history.CheckJournal([A1, A2, A3, B1]));
        Assert.Empty(CheckTag(new(1, A1), new(5, B1), new(6, A2)));
    }

    [Fact]
    public void Checker_detects_each_fault_in_the_journal()
    {
        AssertOnly("Lost", _history.CheckJournal([B1]));
        AssertOnly("Lost", _history.CheckJournal([Fork]));
        AssertOnly("Duplicated", _history.CheckJournal([A1, A1 with { SequenceNr = 2 }]));
        AssertOnly("Out of sequence", _history.CheckJournal([A2, A3, A1]));
        AssertOnly("Out of sequence", _history.CheckJournal([A1, Fork]));
        AssertOnly("Out of sequence", _history.CheckJournal([A1, Fork with { SequenceNr = 3 }]));
        AssertOnly("Not atomic", _history.CheckJournal([A1, A2]));
        AssertOnly("Not atomic", _history.CheckJournal([A1, A2, Fork with { SequenceNr = 3 }, A3 with { SequenceNr = 4 }]));
        _history.Rejected.Enqueue(B1.Item);
        AssertOnly("Rejected but stored", _history.CheckJournal([A1, B1]));
    }

    [Fact]
    public void Checker_detects_each_fault_in_a_recovery()
    {
        AssertOnly("Stale recovery", CheckRecovery());
        AssertOnly("Partial recovery", CheckRecovery(A1, A2));
        AssertOnly("Forked recovery", CheckRecovery(Fork));
        AssertOnly("Forked recovery", CheckRecovery(A1, A2, A3, Fork));
    }

    [Fact]
    public void Checker_detects_each_fault_in_a_query_by_tag()
    {
        AssertOnly("Missed", CheckTag(new(1, A1), new(3, A2)));
        AssertOnly("Unexpected", CheckTag(new(1, A1), new(2, B1), new(3, A2), new(4, A3)));
        AssertOnly("Repeated or reordered", CheckTag(new(1, A1), new(2, B1), new(3, A2), new(4, B1)));
        AssertOnly("Repeated or reordered", CheckTag(new(1, A2), new(2, B1), new(3, A1)));
        AssertOnly("Offset not increasing", CheckTag(new(1, A1), new(2, B1), new(2, A2)));
    }

    private static IEnumerable<string> CheckTag(params TaggedEvent[] result) => EventHistory.CheckTag([A1, A2, B1], result);

    private static void AssertOnly(string rule, IEnumerable<string> violations) =>
        Assert.Equal(rule, Assert.Single(violations.Select(violation => violation.Split(':')[0]).Distinct()));

    private IEnumerable<string> CheckRecovery(params JournalEvent[] state)
    {
        _history.Recoveries.Clear();
        _history.Recoveries.Enqueue(
            new EntityRecovery("a", _history.GetHighestAcknowledged("a"), [.. state.Select(e => e.Item)])
        );
        return _history.CheckJournal([A1, A2, A3]);
    }
}
