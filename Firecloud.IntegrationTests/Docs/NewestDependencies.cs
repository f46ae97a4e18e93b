using System.Text.Json.Nodes;
using System.Xml.Linq;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Makes a project use the newest dependencies that its Firecloud packages accept. NuGet selects the oldest.</summary>
internal static class NewestDependencies
{
    /// <summary>Gets a value indicating whether scripts/dependency-test.sh has started the tests.</summary>
    public static bool AreRequested => Environment.GetEnvironmentVariable("FIRECLOUD_NEWEST_DEPENDENCIES") == "1";

    /// <summary>Adds a floating reference for each dependency, and prints the selected versions.</summary>
    public static async Task ReferenceAsync(string directory)
    {
        var restored = await PackedSamples.RunAsync(directory, "restore");
        Assert.True(restored.ExitCode == 0, $"{restored}");
        var assets = JsonNode.Parse(await File.ReadAllTextAsync(Path.Combine(directory, "obj", "project.assets.json")))!;
        var references = assets["targets"]![0]!
            .AsObject()
            .Where(package => IsFirecloud(package.Key))
            .SelectMany(package => package.Value!["dependencies"]?.AsObject() ?? [])
            .Where(dependency => !IsFirecloud(dependency.Key))
            .DistinctBy(dependency => dependency.Key)
            .Select(dependency => CreateReference(dependency.Key, (string)dependency.Value!))
            .ToList();
        Assert.NotEmpty(references);
        new XElement("Project", new XElement("ItemGroup", references)).Save(Path.Combine(directory, "Directory.Build.targets"));
        Console.WriteLine((await PackedSamples.RunAsync(directory, "list", "package")).Output);
    }

    private static bool IsFirecloud(string package) => package.StartsWith("Firecloud.", StringComparison.Ordinal);

    // A range is either a minimum version or an interval such as "[1.5.74, 1.6.0)".
    private static XElement CreateReference(string package, string range)
    {
        var floating = range.Split(',') is [_, var upperBound] ? $"[*,{upperBound}" : "*";
        return new XElement("PackageReference", new XAttribute("Include", package), new XAttribute("Version", floating));
    }
}
