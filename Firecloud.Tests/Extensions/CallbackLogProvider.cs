using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Firecloud.Tests.Extensions;

/// <summary>Passes the log messages of one category, or of all categories, to a callback.</summary>
internal sealed class CallbackLogProvider(Action<string> write, string? category = null) : ILoggerProvider, ILogger
{
    public ILogger CreateLogger(string categoryName) => category is null || categoryName == category ? this : NullLogger.Instance;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter
    ) => write($"{formatter(state, exception)} {exception?.GetBaseException().Message}");

    public void Dispose() { }
}
