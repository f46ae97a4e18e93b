using Firecloud.Client.Connections;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Cells;

public sealed class CellClientLogTests
{
    [Theory]
    [InlineData(false, "4 5 4 5")]
    [InlineData(true, "4 5")]
    public void ClientLog_reports_an_outage_once_while_other_cells_keep_serving(bool hasCells, string expected)
    {
        using var recorder = new EventRecorder();
        var time = new FakeTimeProvider();
        var log = new ClientLog(recorder) { HasCells = () => hasCells, Time = time };
        for (var i = 0; i < 2; i++)
        {
            log.OnResult(OperationResult.Refused(RefusalCode.NoQuorum, "The cell has no quorum."));
            log.OnResult(new OperationResult(ResultKind.Done));
        }
        time.Advance(TimeSpan.FromSeconds(10));
        log.OnResult(new OperationResult(ResultKind.Done));
        Assert.Equal(expected, string.Join(' ', recorder.Ids));
    }

    [Fact]
    public void ClientLog_reports_each_change_of_a_cell_once()
    {
        using var recorder = new EventRecorder();
        var (log, configuration) = (new ClientLog(recorder), Make.Configuration());
        var map = ClusterMap.Create(7, 0, configuration);
        Report(CellState.Active, responsive: 0);
        Report(CellState.Active, responsive: 1);
        Report(CellState.Removed, responsive: 2);
        Report(CellState.Removed, responsive: 0);
        Assert.Equal([6, 8, 7], recorder.Ids);

        void Report(CellState home, int responsive) =>
            log.OnCells(
                new CellView(
                    new Placement(1, map.With(new Cell(1, home, configuration))),
                    new Dictionary<int, IReadOnlyList<Member>> { [0] = [.. configuration.Members.Take(responsive)] }
                )
            );
    }

    private sealed class EventRecorder : ILoggerFactory, ILogger
    {
        public List<int> Ids { get; } = [];

        public ILogger CreateLogger(string categoryName) => this;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        ) => Ids.Add(eventId.Id);

        public void Dispose() { }
    }
}
