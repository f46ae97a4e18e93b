using System.Text.Json.Serialization.Metadata;
using System.Text.RegularExpressions;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Compatibility;

/// <summary>Verifies the version number and the names that docs/reference/compatibility.md declares stable.</summary>
public sealed class StableSurfaceTests
{
    /// <summary>
    /// Gets a value indicating whether this is a release run, in which the tests save the current version's stable names and data
    /// files as compatibility baselines.
    /// </summary>
    internal static bool IsRelease => Environment.GetEnvironmentVariable("FIRECLOUD_RELEASE") == "1";

    [Fact]
    public void Stable_names_from_released_versions_still_exist()
    {
        var path = Path.Combine(Command.Root, "Firecloud.Tests/Compatibility/stable-names.txt");
        if (IsRelease)
            File.WriteAllLines(path, File.ReadAllLines(path).Union(GetCurrentNames()).Order(StringComparer.Ordinal));
        string[] missing = [.. File.ReadAllLines(path).Except(GetCurrentNames())];
        Assert.True(missing is [], $"Only a new major version may remove these names:\n{string.Join('\n', missing)}");
    }

    [Theory]
    [InlineData("README.md", @"This is version ([^,]+),")]
    [InlineData("CHANGELOG.md", @"\A(?s:.*?)^## (\d\S+)")]
    [InlineData("samples/console/console.csproj")]
    [InlineData("samples/move-from-etcd/move-from-etcd.csproj")]
    [InlineData("samples/move-from-redis/move-from-redis.csproj")]
    [InlineData("samples/shop/shop.csproj")]
    [InlineData("samples/web/web.csproj")]
    public void Version_in_a_file_matches_the_build(string file, string pattern = @"Include=""Firecloud\S+ Version=""([^""]+)") =>
        Assert.Equal(NodeContext.ProgramVersion, Assert.Single(Find(Read(file), pattern, "$1").Distinct()));

    // Reads most names from the documentation. Other tests ensure that those pages match the code.
    private static List<string> GetCurrentNames()
    {
        List<string> names =
        [
            .. Find(Read("docs/reference/metric-list.md"), @"^\| `(\w+)` \| (\w+) \| yes \| ([^|]*) \|", "$1|$2|$3")
                .SelectMany(GetMetricNames),
            .. Find(Read("docs/reference/redis-commands.md"), @"^### (\S+)$", "redis $1"),
            .. Find(Read("docs/reference/log-messages.md"), @"(?<=^\| [^|]*)F\d{3}\b", "event $0"),
            .. GetFieldNames(StatusJson.Default.NodeStatus, "status "),
        ];
        var settings = Read("docs/reference/configuration.md").Split("## Advanced settings")[0];
        foreach (var table in settings.Split("| Setting in `").Skip(1))
            names.AddRange(Find(table, @"^\| `([^`]+)`", $"setting {table.Split('`')[0]}.$1"));
        foreach (var section in Read("docs/reference/cli-commands.md").Split("\n## firecloud ").Skip(1))
        {
            var command = $"command {section.Split('\n')[0]}";
            names.AddRange([command, .. Find(section, @"`(--[\w-]+)(?=[ `])", $"{command} $1")]);
        }
        return names;
    }

    private static IEnumerable<string> GetFieldNames(JsonTypeInfo type, string prefix) =>
        type.Kind == JsonTypeInfoKind.Enumerable
            ? GetFieldNames(type.Options.GetTypeInfo(type.ElementType!), prefix)
            : type
                .Properties.Where(field => field.Name != "controlPlane" && field.Get is not null)
                .SelectMany(field =>
                    GetFieldNames(type.Options.GetTypeInfo(field.PropertyType), $"{prefix}{field.Name}.")
                        .Prepend(prefix + field.Name)
                );

    // Returns the names of a metric, of its labels and of their fixed values.
    private static IEnumerable<string> GetMetricNames(string row)
    {
        var columns = row.Split('|');
        yield return $"metric {columns[0]} {columns[1]}";
        foreach (var label in columns[2].Split("; ", StringSplitOptions.RemoveEmptyEntries))
        {
            var parts = label.Replace("`", "", StringComparison.Ordinal).Split([": ", ", "], StringSplitOptions.None);
            yield return $"metric {columns[0]} label {parts[0]}";
            foreach (var value in parts[1..])
                yield return $"metric {columns[0]} label {parts[0]} {value}";
        }
    }

    private static string Read(string file) => File.ReadAllText(Path.Combine(Command.Root, file)).ReplaceLineEndings("\n");

    private static IEnumerable<string> Find(string text, string pattern, string result) =>
        Regex.Matches(text, pattern, RegexOptions.Multiline).Select(match => match.Result(result));
}
