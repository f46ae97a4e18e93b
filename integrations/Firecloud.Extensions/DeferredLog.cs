using Firecloud.Client;
using Firecloud.Client.Connections;
using Microsoft.Extensions.Logging;

namespace Firecloud.Extensions;

/// <summary>The log of a client that starts before the application's logging. Until then, errors go to standard error.</summary>
internal sealed class DeferredLog : ILoggerFactory, ILogger
{
    private volatile ILogger? _target;

    public void ForwardTo(ILoggerFactory factory) => _target = factory.CreateLogger(ClientTelemetry.Name);

    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => _target?.IsEnabled(logLevel) ?? logLevel >= LogLevel.Error;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter
    )
    {
        if (_target is { } target)
            target.Log(logLevel, eventId, state, exception, formatter);
        else
            new ClientLog(null).ReportError(formatter(state, exception));
    }

    public void Dispose() { }
}
