using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization;

namespace Firecloud.Lab.Endurance;

internal enum EventKind
{
    /// <summary>The client load starts. The event's end time is the planned end of the load.</summary>
    Load,
    Progress,

    /// <summary>A fault begins. A second event with the same start time records when the cluster was healthy again.</summary>
    Fault,

    /// <summary>A circumstance that explains some warnings but no client error, such as a stall of the shared disk.</summary>
    Condition,
    Refused,
    Unknown,

    /// <summary>A node has logged a warning or an error.</summary>
    Warning,

    /// <summary>A node has exited unexpectedly, or a task of the harness has failed.</summary>
    Failure,
    Violation,

    /// <summary>The final checks have run.</summary>
    Finished,
}

/// <summary>An event of an endurance run. Times are in UTC, as in the logs of the nodes.</summary>
internal sealed record RunEvent(DateTime From, DateTime To, EventKind Kind, string Source, string Text)
{
    /// <summary>
    /// Gets the nodes involved: those that a fault affects, the one that a Redis client uses, or the one that logged a warning.
    /// </summary>
    public IReadOnlyList<int> Nodes { get; init; } = [];
}

internal sealed record Measurement(DateTime At, string Metric, string Series, double Value);

/// <summary>Appends events and measurements to files, which are the only input of the report. The class is thread-safe.</summary>
internal sealed class RunLog
{
    private const string EventsFile = "events.jsonl";
    private const string SamplesFile = "samples.csv";
    private static readonly JsonSerializerOptions Json = new() { Converters = { new JsonStringEnumConverter() } };

    private readonly Lock _gate = new();

    /// <summary>Creates empty files in a directory, replacing those of an earlier run.</summary>
    public RunLog(string directory)
    {
        OutputDirectory = Directory.CreateDirectory(directory).FullName;
        File.WriteAllText(Path.Combine(directory, EventsFile), "");
        File.WriteAllText(Path.Combine(directory, SamplesFile), "");
    }

    public string OutputDirectory { get; }

    public static List<RunEvent> ReadEvents(string directory) =>
        [.. ReadLines(directory, EventsFile).Select(line => JsonSerializer.Deserialize<RunEvent>(line, Json)!)];

    public static List<Measurement> ReadMeasurements(string directory) =>
        [
            .. ReadLines(directory, SamplesFile)
                .Select(line => line.Split(','))
                .Select(fields => new Measurement(
                    DateTime.Parse(fields[0], CultureInfo.InvariantCulture, DateTimeStyles.RoundtripKind),
                    fields[1],
                    fields[2],
                    double.Parse(fields[3], CultureInfo.InvariantCulture)
                )),
        ];

    public void Add(EventKind kind, string source, string text) => Add(new(DateTime.UtcNow, DateTime.UtcNow, kind, source, text));

    public void Add(RunEvent entry)
    {
        Append(EventsFile, JsonSerializer.Serialize(entry, Json));
        if (entry.Kind is not (EventKind.Refused or EventKind.Unknown or EventKind.Warning or EventKind.Condition))
            Console.WriteLine($"{DateTime.UtcNow:HH:mm:ss} {entry.Kind} {entry.Source}: {entry.Text}");
    }

    public void Measure(string metric, string series, double value) =>
        Append(SamplesFile, string.Create(CultureInfo.InvariantCulture, $"{DateTime.UtcNow:s}Z,{metric},{series},{value:0.###}"));

    /// <summary>Records a violation, unless it is null.</summary>
    public void Check(string source, string? violation)
    {
        if (violation is not null)
            Add(EventKind.Violation, source, violation);
    }

    /// <summary>Runs a task and records its exception, so that one failure does not end a long run.</summary>
    /// <returns>True if the task has succeeded.</returns>
    public async Task<bool> TryAsync(string source, Func<Task> task)
    {
        try
        {
            await task();
            return true;
        }
        catch (Exception e)
        {
            Add(EventKind.Failure, source, e.ToString());
            return false;
        }
    }

    // The text after the last line feed is incomplete if the run is still writing.
    private static string[] ReadLines(string directory, string file) =>
        File.ReadAllText(Path.Combine(directory, file)).Split('\n')[..^1];

    private void Append(string file, string line)
    {
        lock (_gate)
            File.AppendAllText(Path.Combine(OutputDirectory, file), line + "\n");
    }
}
