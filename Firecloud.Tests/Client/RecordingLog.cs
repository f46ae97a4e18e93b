using System.Collections.Concurrent;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Logging;

namespace Firecloud.Tests.Client;

/// <summary>A logger factory that records the messages of all its loggers.</summary>
internal sealed class RecordingLog : ILoggerFactory, ILogger
{
    public ConcurrentQueue<(LogLevel Level, string Text)> Messages { get; } = [];

    /// <summary>Gets a value indicating whether the logger throws after it has recorded a message.</summary>
    public bool Throws { get; init; }

    public ConcurrentBag<string> Categories { get; } = [];

    /// <summary>Waits until a message that has the given level and contains the given text has been logged.</summary>
    public Task WaitForAsync(LogLevel level, string text) =>
        Polling.UntilAsync(
            () => Messages.Any(m => m.Level == level && m.Text.Contains(text, StringComparison.Ordinal)),
            () => $"'{text}' is not in the log: {string.Join('\n', Messages)}"
        );

    public ILogger CreateLogger(string categoryName)
    {
        Categories.Add(categoryName);
        return this;
    }

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter
    )
    {
        Messages.Enqueue((logLevel, formatter(state, exception)));
        ObjectDisposedException.ThrowIf(Throws, this);
    }

    public bool IsEnabled(LogLevel logLevel) => true;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public void AddProvider(ILoggerProvider provider) { }

    public void Dispose() { }
}
