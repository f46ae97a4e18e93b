// Tests the repository conventions that the compiler cannot enforce. Each failure message explains how to fix the violation.
using System.Reflection;
using System.Text.RegularExpressions;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests;

public partial class RepositoryConventionTests
{
    private const int MaxColumns = 130;

    private static readonly string Root = Command.Root;

    private static readonly (string Path, string[] Lines)[] Sources = [.. ReadSources()];

    // This rule needs a test, because the banned API analyzer (.config/banned-apis) cannot ban C# keywords.
    [Fact]
    public void Protocol_neither_locks_nor_awaits_because_a_state_machine_runs_on_a_single_thread() =>
        Assert.Empty(
            Sources
                .Where(s => s.Path.StartsWith("Firecloud.Protocol/", StringComparison.Ordinal))
                .SelectMany(s =>
                    s.Lines.Where(l => Regex.IsMatch(StripComment(l), @"\block \(|\bawait\b")).Select(l => $"{s.Path}: {l}")
                )
        );

    // The generated ToString of a record prints all properties. A computed property of the record's own type therefore causes a
    // stack overflow, which terminates the process as soon as the record is logged.
    [Fact]
    public void Records_have_no_computed_property_that_makes_ToString_recurse()
    {
        var records = ProductProject
            .All.Where(project => project.HasAssembly)
            .SelectMany(project => project.LoadAssembly().GetTypes())
            .Where(t => t.GetMethod("PrintMembers", BindingFlags.Instance | BindingFlags.NonPublic) is not null)
            .ToList();
        Assert.NotEmpty(records);
        foreach (var record in records)
        {
            foreach (var property in record.GetProperties(BindingFlags.Instance | BindingFlags.Public))
                Assert.True(
                    property.PropertyType != record || property.CanWrite,
                    $"{record.Name}.{property.Name} must be a method, because a computed property of the record's own type makes ToString recurse."
                );
        }
    }

    // CSharpier wraps code but not comments, so this test checks the line length. Lines with string literals are exempt, so that
    // messages stay searchable.
    [Fact]
    public void Lines_without_string_literals_stay_within_the_column_limit()
    {
        foreach (var (path, lines) in Sources)
        {
            var isRaw = false;
            for (var i = 0; i < lines.Length; i++)
            {
                var isText = isRaw || lines[i].Contains('"', StringComparison.Ordinal);
                isRaw ^= lines[i].Split("\"\"\"").Length % 2 == 0;
                if (!isText && lines[i].Length > MaxColumns)
                    Assert.Fail($"{path}:{i + 1} has {lines[i].Length} columns; at most {MaxColumns} are allowed.");
            }
        }
    }

    [Fact]
    public void Product_code_assigns_a_tuple_of_values_only_to_swap_two_variables() =>
        Assert.Empty(
            from source in Sources
            where Regex.IsMatch(source.Path, @"^(Firecloud\.(?!\w*Tests)|integrations/)")
            from line in source.Lines
            where TupleAssignment().IsMatch(line) && !Swap().IsMatch(line)
            select $"{source.Path}: {line.Trim()}"
        );

    // A type may be partial for a source generator, but it must have only one hand-written declaration.
    [Fact]
    public void Partial_types_are_declared_in_only_one_file()
    {
        var declared = Sources
            .Where(s => Regex.IsMatch(s.Path, @"^(Firecloud\.(?!\w*Tests)|integrations/|testing/Firecloud\.Bench)"))
            .SelectMany(s => s.Lines.Select(l => (s.Path, PartialClass().Match(StripComment(l)))).Where(d => d.Item2.Success));
        foreach (var declarations in declared.GroupBy(d => d.Item2.Groups[1].Value).Where(d => d.Count() > 1))
        {
            Assert.Fail(
                $"{declarations.Key} is declared in {string.Join(", ", declarations.Select(d => d.Path))}. Split it into separate classes with one responsibility each."
            );
        }
    }

    // Limits on elapsed time fail on a busy machine, so the default test run must not contain any.
    [Fact]
    public void Only_latency_tests_assert_an_upper_limit_on_elapsed_time()
    {
        var tests = Sources.Where(s =>
            Regex.IsMatch(s.Path, @"^(Firecloud\.\w*Tests|testing/Firecloud\.TestSupport)/(?!.*/LatencyAssert\.cs)")
        );
        foreach (var (path, lines) in tests)
        {
            var text = string.Join('\n', lines);
            if (TimeLimit().Match(text) is { Success: true } limit)
                Assert.Fail(
                    $"{path} limits a time with '{limit.Value}'. Wait with Polling, or use LatencyAssert in a latency test."
                );
            if (Regex.IsMatch(text, @"LatencyAssert\.\w+\(|Trait\(""Category"", ""Latency""\)"))
            {
                Assert.True(
                    Regex.IsMatch(text, @"\n\[Collection\(""Exclusive""\).*Trait\(""Category"", ""Latency""\)"),
                    $"{path} measures latency. Put its class into the Exclusive collection and the Latency category."
                );
            }
        }
    }

    [Fact]
    public void Wire_format_document_lists_every_message_kind()
    {
        // The datagram section is skipped because it numbers its packet kinds independently of the message kinds.
        var document = File.ReadLines(Path.Combine(Root, "docs/internals/wire-format.md"))
            .TakeWhile(l => l != "## Datagram format")
            .ToArray();
        foreach (var kind in Enum.GetValues<MessageKind>())
        {
            var listed =
                document.Contains($"## {(byte)kind} {kind}")
                || document.Any(l => l.StartsWith($"| {(byte)kind} {kind} |", StringComparison.Ordinal));
            Assert.True(
                listed,
                $"docs/internals/wire-format.md does not document {(byte)kind} {kind}. Add a heading or a table row for it."
            );
        }
        Assert.DoesNotContain(document, l =>
            KindHeading().Match(l) is { Success: true } m && !Enum.IsDefined((MessageKind)byte.Parse(m.Groups[1].Value, null))
        );
    }

    [Fact]
    public void Storage_format_document_lists_every_table_and_data_file()
    {
        var document = File.ReadAllText(Path.Combine(Root, "docs/internals/storage-format.md"));
        foreach (var table in Enum.GetValues<RocksTable>())
            Assert.Contains($"| {table} | `{(char)table}`", document, StringComparison.Ordinal);
        string[] files =
        [
            StoreFormat.MarkerFileName,
            SyncMarker.FileName,
            DiskSpace.ReserveFileName,
            StoreDirectory.CorruptionMarkerFileName,
            StoreDirectory.ReasonFileName,
        ];
        Assert.All(files, file => Assert.Contains($"| `{file}` |", document, StringComparison.Ordinal));
    }

    private static string StripComment(string line)
    {
        var comment = line.IndexOf("//", StringComparison.Ordinal);
        return comment < 0 ? line : line[..comment];
    }

    private static IEnumerable<(string Path, string[] Lines)> ReadSources() =>
        Directory
            .EnumerateFiles(Root, "*.cs", SearchOption.AllDirectories)
            .Select(f => (Path: Path.GetRelativePath(Root, f).Replace('\\', '/'), Full: f))
            .Where(f =>
                Regex.IsMatch(f.Path, @"^(Firecloud\.|integrations/|testing/)")
                && !f.Path.Contains("/obj/")
                && !f.Path.Contains("/bin/")
            )
            .Select(f => (f.Path, File.ReadAllLines(f.Full)));

    [GeneratedRegex(@"^ *(var )?\(.+, .+\) = \((\w.*, .+\);)?$")]
    private static partial Regex TupleAssignment();

    [GeneratedRegex(@"\((.+), (.+)\) = \(\2, \1\);")]
    private static partial Regex Swap();

    [GeneratedRegex(@"\bpartial (?:class|struct|record|interface)(?: struct| class)? (\w+)")]
    private static partial Regex PartialClass();

    [GeneratedRegex(@"Assert\.(True\([^;""]*([eE]lapsed|UtcNow|LongestMs)[^;"",]* <=? |InRange\([^;,]*([eE]lapsed|LongestMs))")]
    private static partial Regex TimeLimit();

    [GeneratedRegex(@"^(?:##|\|) (\d+) [A-Z]")]
    private static partial Regex KindHeading();
}
