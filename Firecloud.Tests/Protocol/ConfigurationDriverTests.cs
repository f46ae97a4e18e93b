using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// Tests that a reconfiguration survives a crash of the coordinating member at any step, and concurrent admin commands. See the
/// reconfiguration section of docs/protocol.md.
/// </summary>
public class ConfigurationDriverTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)] // The last request before the crash was applied, but its response was lost.
    public void Whenever_the_driver_dies_the_next_one_goes_on(bool isDone)
    {
        var dies = 0;
        bool hasDied;
        do
        {
            var cluster = new Cluster { DiesAfter = ++dies, IsLastDone = isDone };
            cluster.Order(0, new MemberRequest(MemberOrder.MoveMaster, "c:1", ""));
            cluster.RunToTheEnd();
            hasDied = cluster.Whole != 0b1111;
            var votes = Enumerable.Range(0, 4).Select(i => cluster.Adopted.Configuration.Votes[i]);
            // If the member crashed before the command was committed, the votes are unchanged.
            Assert.Equal(cluster.Adopted.Configuration.Epoch == 1 ? [2, 1, 1, 1] : [1, 1, 2, 1], votes);
        } while (hasDied);
        Assert.InRange(dies, 8, 100);
    }

    [Fact]
    public void Of_two_operators_at_one_moment_one_is_told_that_nothing_was_changed()
    {
        var cluster = new Cluster();
        var told = new List<bool?>();
        cluster.Order(1, new MemberRequest(MemberOrder.MoveMaster, "b:1", ""), told.Add);
        cluster.Order(2, new MemberRequest(MemberOrder.Remove, "d:1", ""), told.Add);
        cluster.AnswerAll(1); // Both reconfigurators read the current configuration before either one writes.
        cluster.AnswerAll(2);
        cluster.RunToTheEnd();
        Assert.Equal([true, false], told.OrderDescending());
        Assert.Equal(1, cluster.Adopted.Configuration.Votes[3]);
    }

    // Simulates the reconfigurators of four members and the key that stores the configuration. All members install a committed
    // configuration immediately.
    private sealed class Cluster
    {
        private readonly ConfigurationDriver[] _drivers;
        private byte[]? _kept;
        private ulong _sequence;
        private long _nowMs;
        private int _answered;

        public Cluster()
        {
            Adopted = new ConfigurationRecord(
                new Configuration(
                    [new Member("a", 1), new Member("b", 1), new Member("c", 1), new Member("d", 1)],
                    new Votes([2, 1, 1, 1]),
                    shards: 1
                )
            );
            _drivers = [.. Enumerable.Range(0, 4).Select(i => new ConfigurationDriver(i, Adopted) { PauseMs = 1 })];
        }

        public int DiesAfter { get; init; } = int.MaxValue;

        public bool IsLastDone { get; init; }

        public uint Whole { get; private set; } = 0b1111;

        public ConfigurationRecord Adopted { get; private set; }

        private EntryVersion Version => _sequence == 0 ? EntryVersion.None : Make.Version(1, _sequence);

        public void Order(int place, MemberRequest request, Action<bool?>? told = null) =>
            _drivers[place].Order(newest => MemberChange.Of(newest, request, Whole).Record, told ?? (_ => { }));

        public void RunToTheEnd()
        {
            for (var quiet = 0; quiet < 3; quiet++)
            {
                Assert.True(_nowMs < 1_000_000, $"The reconfiguration did not finish. Current configuration: {Adopted}");
                _nowMs += 10_000; // Advance the clock far enough for all pending delays to elapse.
                var before = Adopted;
                for (var place = 0; place < 4; place++)
                {
                    if ((Whole >> place & 1) == 0)
                        continue;
                    _drivers[place].OnTick(_nowMs, Whole);
                    AnswerAll(place);
                }
                if (Adopted != before || Adopted.IsUnderWay)
                    quiet = -1;
            }
        }

        public void AnswerAll(int place)
        {
            var driver = _drivers[place];
            foreach (var request in driver.Requests.ToArray())
            {
                driver.Requests.Remove(request);
                // Member 0 crashes because it is the master, whose reconfigurator acts first.
                var dies = place == 0 && ++_answered == DiesAfter;
                if (dies)
                    Whole &= ~(1u << place);
                if (dies && !IsLastDone)
                    return;
                var result = Answer(request.Operation);
                if (dies)
                    return;
                request.Complete(result);
            }
            foreach (var (member, question) in driver.Questions.ToArray())
            {
                driver.Sweep!.Questions.Clear();
                var end = new ScanPosition(1, 0, null);
                driver.OnPage(
                    new ScanAnswer(member, question.Epoch, question.Nonce, new Lives(4), question.After, end, default, [])
                );
            }
            if (driver.News is not { } news)
                return;
            Adopted = news;
            foreach (var each in _drivers)
                each.OnAdopted(news);
        }

        private OperationResult Answer(Operation operation)
        {
            if (operation.IsGet)
                return new OperationResult(ResultKind.Done) { Value = _kept, Version = Version };
            if (operation.ExpectedVersion != Version)
                return new OperationResult(ResultKind.Done) { Outcome = Outcome.NotMatched };
            (_kept, _sequence) = (operation.Value, _sequence + 1);
            return new OperationResult(ResultKind.Done) { Outcome = Outcome.Applied, Version = Version };
        }
    }
}
