using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Verifies that the documentation is consistent with the code.</summary>
public sealed partial class ReadmeTests
{
    [Theory]
    [InlineData("Firecloud.IntegrationTests", "README.md")]
    [InlineData("Firecloud.Tests", "Firecloud.Client/README.md")]
    public void Readme_contains_the_tested_quick_start_example(string project, string page)
    {
        // The README's code block starts with a using directive and the node addresses, which the test supplies itself.
        var example = Assert.Single(CodeSamples.ReadMarked(project, page));
        var testedInGuide = CodeSamples.ReadMarkdown(Path.Combine(Command.Root, "docs", "guides", "aspire.md"));
        var block = Assert.Single(CodeSamples.ReadMarkdown(Path.Combine(Command.Root, page)).Except(testedInGuide));
        Assert.EndsWith(example, block, StringComparison.Ordinal);
    }

    [Fact]
    public void Documentation_refers_only_to_tests_that_exist()
    {
        // The check reads source files, because this project does not reference the integration tests.
        string[] projects = ["Firecloud.Tests", "Firecloud.IntegrationTests"];
        var sources = projects
            .SelectMany(p => Directory.EnumerateFiles(Path.Combine(Command.Root, p), "*.cs", SearchOption.AllDirectories))
            .Select(File.ReadAllText)
            .ToList();
        foreach (var page in Directory.GetFiles(Path.Combine(Command.Root, "docs"), "*.md", SearchOption.AllDirectories))
        {
            foreach (Match name in TestName().Matches(File.ReadAllText(page)))
            {
                var (type, method) = (name.Groups["type"].Value, name.Groups["method"].Value);
                var found = sources.Any(source =>
                    (type.Length == 0 || Regex.IsMatch(source, $@"class {type}\b"))
                    && (method.Length == 0 || source.Contains($" {method}(", StringComparison.Ordinal))
                );
                Assert.True(found, $"{Path.GetFileName(page)} refers to the test {name.Value}, which does not exist.");
            }
        }
    }

    [GeneratedRegex(
        @"(?<!Firecloud\.)\b(?<type>[A-Z]\w+Tests)\b(\.(?<method>[A-Z][a-z]*_\w+))?|\b(?<method>[A-Z][a-z]*_[a-z]\w+)"
    )]
    private static partial Regex TestName();
}
