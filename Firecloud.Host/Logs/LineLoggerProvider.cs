using Firecloud.Actors.Settings;
using Firecloud.Common.Logs;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting.Systemd;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Logging.Console;

namespace Firecloud.Host.Logs;

/// <summary>
/// Provides loggers that use the .NET console formatters (simple, systemd or JSON). The lines are written through
/// <see cref="LogWriter"/>, because the built-in console logger stops permanently after its first write error.
/// </summary>
internal sealed class LineLoggerProvider(ConsoleFormatter formatter, LogWriter writer) : ILoggerProvider
{
    private const string TimestampFormat = "yyyy-MM-ddTHH:mm:ss.fffZ ";
    private const int FirstAuditId = 301;
    private const int LastAuditId = 303;

    public static void AddTo(ILoggingBuilder logging, LogFormat format)
    {
        logging
            .SetMinimumLevel(LogLevel.Trace) // Allow all levels here, because akka.loglevel does the filtering.
            // NodeHost already prints startup failures, so suppress the host's duplicate.
            .AddFilter("Microsoft.Extensions.Hosting", LogLevel.None)
            .AddSimpleConsole(o =>
            {
                o.SingleLine = true;
                o.ColorBehavior = LoggerColorBehavior.Disabled;
            })
            .AddSystemdConsole()
            .AddJsonConsole();
        logging.Services.Configure<SimpleConsoleFormatterOptions>(o =>
        {
            o.UseUtcTimestamp = true;
            o.TimestampFormat = TimestampFormat;
        });
        logging.Services.Configure<JsonConsoleFormatterOptions>(o =>
        {
            o.UseUtcTimestamp = true;
            o.TimestampFormat = TimestampFormat.Trim();
        });
        // Remove the built-in providers, but keep their formatters registered.
        logging.Services.RemoveAll<ILoggerProvider>();
        var name = format switch
        {
            LogFormat.Json => ConsoleFormatterNames.Json,
            LogFormat.Auto when SystemdHelpers.IsSystemdService() => ConsoleFormatterNames.Systemd,
            _ => ConsoleFormatterNames.Simple,
        };
        logging.Services.AddSingleton<ILoggerProvider>(services => new LineLoggerProvider(
            services.GetServices<ConsoleFormatter>().Single(f => f.Name == name),
            LogWriter.Output
        ));
    }

    public ILogger CreateLogger(string categoryName) => new LineLogger(categoryName, formatter, writer);

    public void Dispose() { } // The writer is shared by the whole process and is not disposed here.

    private sealed class LineLogger(string category, ConsoleFormatter formatter, LogWriter writer) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel != LogLevel.None;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> messageFormatter
        )
        {
            using var text = new StringWriter();
            formatter.Write(new LogEntry<TState>(logLevel, category, eventId, state, exception, messageFormatter), null, text);
            writer.Write(text.ToString().TrimEnd('\r', '\n'), isAudit: eventId.Id is >= FirstAuditId and <= LastAuditId);
        }
    }
}
